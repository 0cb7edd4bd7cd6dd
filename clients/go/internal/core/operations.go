package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

const (
	// The caller waits this long for the answer to a cancel, which then continues in the background.
	cancelTimeout = 2 * time.Second
	// Each further window of refused operations waits one more RetryDelay, up to this many, so that they do not flood the server.
	retryDelaysMax = 10
	// An operation with an attempt in doubt keeps its number for at least this many refusals.
	refusalsInDoubt = 5
)

// Operations keeps the sequence numbers, retries and claims of one session.
//
// In JSON, answers and notifications travel on different connections, so either can overtake the other. A notification that
// comes before its claim's answer is kept until then, and one from before the claim's revision is dropped.
type Operations struct {
	events       []Event
	due          []Request // only for its room
	hasEnded     bool
	lastSequence uint64
	givingBack   []*Operation // These wait for a number, and go first.
	unnumbered   []*Operation // These wait for a number too.
	refused      []*Operation // These have given up their numbers, and are sorted by retryAt.
	unanswered   []*Operation // by sequence number

	gatheredEnqueues, gatheredDones gathering
	mayMergeDone                    bool          // by the latest attach
	pausedUntil                     clock.Instant // Unless it is zero, no operation gets a number, because the session is about to move.

	// A session can have one claim on a name. The first operation of each list has it, and the others are blocked.
	claims map[Name][]*Operation
	timed  []*Operation // the unreported claims that have a deadline, by deadline

	overtaken overtaken
}

// overtaken is the oldest release without any answer, and since when and how often renewals have overtaken it.
type overtaken struct {
	release  *Operation
	since    clock.Instant
	renewals int
}

// TakeEvents returns what the application must hear. The list is valid until the core is next changed.
func (o *Operations) TakeEvents() []Event {
	events := o.events
	o.events = events[:0]
	return events
}

// Submit starts an operation that makes no claim.
func (o *Operations) Submit(kind string, body any) *Operation {
	op := &Operation{Request: Request{Kind: kind, Body: body}}
	if o.hasEnded {
		o.finish(Ended{Operation: op, Outcome: Lost, Reason: "SESSION_EXPIRED"})
	} else {
		o.lineUp(op)
	}
	return op
}

func (o *Operations) Claim(claim Claim) *Operation {
	others := o.claims[claim.Name]
	var op *Operation
	if len(others) == 0 {
		op = o.Submit(claim.Kind, claim.Body)
	} else {
		op = &Operation{Request: Request{Kind: claim.Kind, Body: claim.Body}, Stage: Blocked}
	}
	// A claim that is being withdrawn is no reason to refuse the next one.
	isTaken := len(others) > 0 && others[len(others)-1].Stage != Withdrawing
	switch {
	case isTaken && claim.IsTry:
		o.fail(op, Rejected, "WOULD_BLOCK", "this client already holds or waits for the lock")
	case isTaken && claim.Name.Member != "":
		o.fail(op, Rejected, "ALREADY_MEMBER", "this client has already joined under that name")
	case !o.hasEnded:
		op.isClaim, op.name, op.MayWait, op.onAccepted = true, claim.Name, claim.MayWait, claim.OnAccepted
		o.claims[claim.Name] = append(others, op)
		if op.waitUntil = claim.Deadline; !isTaken {
			claim.Deadline = max(claim.Deadline, claim.AnswerBy)
		}
		o.setDeadline(op, claim.Deadline)
	}
	return op
}

// OnlyWithdrawsClaims reports whether there are claims, and closing the session would do all that is still asked of it.
func (o *Operations) OnlyWithdrawsClaims() bool {
	for _, line := range o.claims {
		if line[len(line)-1].Stage != Withdrawing {
			return false
		}
	}
	pending := slices.Concat(o.unnumbered, o.refused, o.unanswered, o.gathered())
	return len(o.claims) > 0 && !slices.ContainsFunc(pending, func(op *Operation) bool { return !op.GivesBack() })
}

// Release gives up a held claim, which stops counting as held at once.
func (o *Operations) Release(claim *Operation) *Operation {
	name := claim.name
	switch claim.Kind {
	case "join":
		return o.withdraw(claim, "leave", &wire.Leave{Group: name.Name, Member: name.Member})
	case "serve":
		return o.withdraw(claim, "stop_serving", &wire.StopServing{Pool: strings.TrimSuffix(name.Name, WorkersSuffix), Worker: name.Member})
	case "campaign":
		return o.withdraw(claim, "resign", &wire.Resign{Name: name.Name, Token: wire.Int(claim.Token)})
	}
	return o.withdraw(claim, "release", &wire.Release{Name: name.Name, Token: wire.Int(claim.Token)})
}

// Cancel ends the wait for a claim. It does nothing if the claim has been granted.
func (o *Operations) Cancel(now clock.Instant, claim *Operation) {
	o.cancel(now, claim, Cancelled, "CANCELLED")
}

func (o *Operations) cancel(now clock.Instant, claim *Operation, outcome Outcome, reason string) {
	if !claim.isClaim || claim.Stage >= Held {
		return
	}
	if claim.Sequence == 0 {
		o.fail(claim, outcome, reason, "")
		return
	}
	// The original request is never resent. The cancel undoes it, or keeps it from taking effect.
	o.unanswered = without(o.unanswered, claim)
	claim.cancelledAs, claim.cancelReason = outcome, reason
	o.setDeadline(claim, now+cancelTimeout)
	body := &wire.Cancel{Operation: wire.Uint(claim.Sequence), Names: []string{claim.name.Name}, Member: claim.name.Member}
	o.withdraw(claim, "cancel", body).isReported = true
}

// Abandon ends an operation that has certainly had no effect so far, and reports whether it could.
func (o *Operations) Abandon(op *Operation) bool {
	if op.Stage != Ready || op.attemptsInDoubt > 0 || op.GivesBack() {
		return false
	}
	o.fail(op, NotApplied, "TIMED_OUT", "")
	return true
}

// Drop ends an operation in doubt whose caller has gone, before its number holds up the session. It returns that number
// once no other caller shares it. Claims and giving back go on, and a worker's new capacity is part of giving back.
func (o *Operations) Drop(op *Operation) (sequence uint64) {
	if op.Stage == Finished || !op.enqueues() && op.Kind != "update" {
		return 0
	}
	o.fail(op, Unknown, "TIMED_OUT", "")
	if op.whole != nil && !slices.ContainsFunc(op.whole.parts, func(part *Operation) bool { return part.Stage != Finished }) {
		return o.Drop(op.whole)
	}
	return op.Sequence
}

// isReleaseStuck notes a renewal, and reports whether renewals have overtaken one unanswered release for a whole TTL.
func (o *Operations) isReleaseStuck(now clock.Instant, ttl time.Duration) bool {
	pending := slices.Concat(o.unanswered, o.givingBack, o.gatheredDones.waiting)
	oldest := slices.IndexFunc(pending, (*Operation).GivesBack)
	if oldest < 0 {
		return false
	}
	if pending[oldest] != o.overtaken.release {
		o.overtaken = overtaken{release: pending[oldest], since: now}
	}
	o.overtaken.renewals++
	return o.overtaken.renewals >= limits.StuckReleaseRenewals && now >= o.overtaken.since+ttl
}

func (o *Operations) withdraw(claim *Operation, kind string, body any) *Operation {
	claim.Stage = Withdrawing
	op := o.Submit(kind, body)
	op.target = claim
	return op
}

func (o *Operations) lineUp(op *Operation) {
	// Until a worker has lowered its capacity, each task that it returns is replaced, so that line may never be empty.
	if _, setsCapacity := op.Body.(*wire.Consume); setsCapacity || op.GivesBack() {
		o.givingBack = append(o.givingBack, op)
	} else {
		o.unnumbered = append(o.unnumbered, op)
	}
}

func takeFirst(line *[]*Operation) *Operation {
	op := (*line)[0]
	if (*line)[0] = nil; len(*line) == 1 {
		*line = (*line)[:0] // The next operation takes this room.
	} else {
		*line = (*line)[1:]
	}
	return op
}

func (o *Operations) takeDue(now clock.Instant) []Request {
	for len(o.refused) > 0 && o.refused[0].retryAt <= now {
		o.lineUp(takeFirst(&o.refused))
	}
	o.lineUpGathered()
	for len(o.givingBack)+len(o.unnumbered) > 0 && o.pausedUntil == 0 && !o.isWindowFull() {
		line := &o.givingBack
		if len(*line) == 0 {
			line = &o.unnumbered
		}
		op := takeFirst(line)
		if op.Stage == Ready {
			op = o.withFollowers(op, line)
			o.lastSequence++
			op.Sequence = o.lastSequence
			o.unanswered = append(o.unanswered, op)
		}
	}
	o.due = o.due[:0]
	for _, op := range o.unanswered {
		if op.Stage == Ready && op.retryAt <= now {
			op.Stage, op.followsDoubt = Sent, op.attemptsInDoubt > 0
			op.attemptsInDoubt++
			o.due = append(o.due, op.Request)
		}
	}
	return o.due
}

func (o *Operations) isWindowFull() bool {
	for _, op := range o.unanswered {
		// A join that waits for its name must not hold up the session. If it leaves the window, it fails with NOT_MEMBER.
		if !op.MayWait {
			return op.Sequence+limits.SequenceWindow <= o.lastSequence+1
		}
	}
	return false
}

// Repeat sends an unanswered operation again under its number. The earlier attempt stays in doubt.
func (o *Operations) Repeat(sequence uint64) {
	if op := o.findUnanswered(sequence); op != nil {
		op.Stage = Ready
	}
}

func (o *Operations) onDetached() {
	o.pausedUntil = 0
	for _, op := range o.unanswered {
		op.Stage, op.early = Ready, nil
	}
}

func (o *Operations) memberships() (members []wire.Membership) {
	for name, claims := range o.claims {
		if name.Member != "" && claims[0].Stage == Held {
			members = append(members, wire.Membership{Group: name.Name, Member: name.Member})
		}
	}
	return members
}

func (o *Operations) grant(claim *Operation, token wire.Int) {
	claim.Stage, claim.Token = Held, int64(token)
	o.report(Ended{Operation: claim, Outcome: Done})
}

func (o *Operations) lose(claim *Operation, reason, note string) {
	if claim.Stage == Held {
		o.events = append(o.events, ClaimLost{claim, reason, note})
	}
	o.fail(claim, Lost, "CLAIM_LOST", "the claim was removed while it was waiting")
}

func (o *Operations) report(ended Ended) {
	if op := ended.Operation; op.parts != nil {
		o.reportParts(ended)
	} else if !op.isReported {
		o.setDeadline(op, clock.Never)
		op.isReported = true
		o.events = append(o.events, ended)
	}
}

func (o *Operations) fail(op *Operation, outcome Outcome, reason, message string) {
	o.finish(Ended{Operation: op, Outcome: outcome, Reason: reason, Message: message})
}

func (o *Operations) finish(ended Ended) {
	op := ended.Operation
	op.Stage = Finished
	o.unanswered = without(o.unanswered, op)
	if op.Sequence == 0 {
		o.refused = without(o.refused, op)
	}
	o.report(ended)
	if claim := op.target; claim != nil {
		o.finish(Ended{Operation: claim, Outcome: cmp.Or(claim.cancelledAs, Done), Reason: claim.cancelReason})
	}
	if !op.isClaim {
		return
	}
	rest := without(o.claims[op.name], op)
	if len(rest) == 0 {
		delete(o.claims, op.name)
		return
	}
	o.claims[op.name] = rest
	if rest[0].Stage == Blocked {
		rest[0].Stage = Ready
		o.unnumbered = append(o.unnumbered, rest[0])
	}
}

// endAll ends everything with the session. Unless a server has confirmed that, requests in flight may still take effect.
func (o *Operations) endAll(reason, message string, isConfirmed bool) {
	var all []*Operation
	for _, claims := range o.claimsInOrder() {
		all = append(all, claims...)
	}
	all = slices.Concat(all, o.unanswered, o.givingBack, o.unnumbered, o.gathered(), o.refused)
	*o = Operations{events: o.events, hasEnded: true}
	for _, op := range all {
		op.Stage = Finished
		ended := Ended{Operation: op, Outcome: NotApplied, Reason: reason, Message: message}
		switch {
		case op.cancelledAs != "" && isConfirmed:
			ended = Ended{Operation: op, Outcome: op.cancelledAs, Reason: op.cancelReason}
		case op.cancelledAs != "":
			ended = Ended{Operation: op, Outcome: Unknown, Reason: op.cancelReason}
		case !op.isClaim && op.attemptsInDoubt > 0:
			ended.Outcome = Unknown
		case op.Sequence != 0 || op.target != nil:
			ended.Outcome = Lost
		}
		o.report(ended)
	}
}

// claimsInOrder keeps the order of events independent of the order of a map.
func (o *Operations) claimsInOrder() [][]*Operation {
	lists := make([][]*Operation, 0, len(o.claims))
	for _, claims := range o.claims {
		lists = append(lists, claims)
	}
	slices.SortFunc(lists, func(a, b []*Operation) int {
		return cmp.Or(cmp.Compare(a[0].name.Name, b[0].name.Name), cmp.Compare(a[0].name.Member, b[0].name.Member))
	})
	return lists
}

func (o *Operations) setDeadline(claim *Operation, deadline clock.Instant) {
	o.timed = without(o.timed, claim)
	if claim.deadline = deadline; deadline != clock.Never && !claim.isReported {
		at, _ := slices.BinarySearchFunc(o.timed, deadline+1, func(op *Operation, t clock.Instant) int { return cmp.Compare(op.deadline, t) })
		o.timed = slices.Insert(o.timed, at, claim)
	}
}

func (o *Operations) nextWaitEnd() clock.Instant {
	if len(o.timed) == 0 {
		return clock.Never
	}
	return o.timed[0].deadline
}

func (o *Operations) nextRetry() clock.Instant {
	next := cmp.Or(o.pausedUntil, clock.Never)
	if len(o.refused) > 0 {
		next = min(next, o.refused[0].retryAt)
	}
	for _, op := range o.unanswered {
		if op.Stage == Ready {
			next = min(next, op.retryAt)
		}
	}
	return next
}

func (o *Operations) expireWaits(now clock.Instant) {
	for o.nextWaitEnd() <= now {
		if claim := o.timed[0]; claim.cancelledAs != "" {
			o.report(Ended{Operation: claim, Outcome: Unknown, Reason: claim.cancelReason})
		} else {
			o.cancel(now, claim, NotApplied, "TIMED_OUT")
		}
	}
}

func without(list []*Operation, op *Operation) []*Operation {
	if at := slices.Index(list, op); at >= 0 {
		return slices.Delete(list, at, at+1)
	}
	return list
}
