package core

import (
	"cmp"
	"slices"
	"strings"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/wire"
)

func (o *Operations) findUnanswered(sequence uint64) *Operation {
	for _, op := range o.unanswered {
		if op.Sequence == sequence {
			return op
		}
	}
	return nil
}

func (o *Operations) isPending(sequence uint64) bool {
	for _, line := range o.claims {
		if slices.ContainsFunc(line, func(op *Operation) bool { return op.Stage == Queued && op.Sequence == sequence }) {
			return true
		}
	}
	return o.findUnanswered(sequence) != nil
}

// OnAnswer handles the answer to an operation.
func (o *Operations) OnAnswer(sequence uint64, answer wire.Answer) {
	op := o.findUnanswered(sequence)
	if op == nil {
		return
	}
	if !op.isClaim {
		o.finish(Ended{Operation: op, Outcome: Done, Answer: answer})
		return
	}
	o.unanswered = without(o.unanswered, op)
	if op.onAccepted != nil {
		op.onAccepted()
	}
	var state wire.ClaimState
	switch {
	case op.name.Member != "":
		state = wire.ClaimState{Granted: true, Token: answer.Revision}
	case len(answer.Claims) > 0:
		state = answer.Claims[0]
	default: // This is a campaign, which has a token once it is elected.
		state = wire.ClaimState{Granted: answer.Token != 0, Token: answer.Token}
	}
	op.revision = int64(cmp.Or(answer.Revision, state.Token))
	if state.Granted {
		o.grant(op, state.Token)
	} else {
		op.Stage, op.WasQueued = Queued, true
		if op.waitUntil < op.deadline {
			o.setDeadline(op, op.waitUntil)
		}
		// A candidate's token can change while it waits.
		if op.Kind == "acquire" {
			op.Token = int64(state.Token)
		}
	}
	for _, event := range op.early {
		o.onNotification(&event)
	}
	op.early = nil
}

func (o *Operations) onRefused(now clock.Instant, sequence uint64, reason, message string) {
	op := o.findUnanswered(sequence)
	if op == nil {
		return
	}
	// A proxy's refusal is no answer: the release has not reached a server.
	if op.attemptsInDoubt--; op == o.overtaken.release && !strings.HasPrefix(reason, "HTTP_") {
		o.overtaken = overtaken{}
	}
	switch {
	case op.parts != nil && op.attemptsInDoubt == 0:
		o.split(now, op, reason, message)
	case op.isRetriedAfter(reason):
		o.retryLater(now, op, reason, message)
	case reason == "NOT_MEMBER" && op.target != nil:
		o.finish(Ended{Operation: op, Outcome: Done})
	case reason == "CLAIM_LOST":
		o.fail(op, Lost, reason, message)
	case op.isClaim && op.attemptsInDoubt > 0:
		// A call can be refused before the server looks at its sequence number, so an earlier attempt may have made a claim.
		o.report(Ended{Operation: op, Outcome: Rejected, Reason: reason, Message: message})
		o.Cancel(now, op)
	case op.enqueues() && op.attemptsInDoubt > 0:
		o.fail(op, Unknown, reason, message)
	default:
		o.fail(op, Rejected, reason, message)
	}
}

// retryLater lets a refused operation keep its number only while it must, because a number that stays unanswered soon
// holds up the whole session.
func (o *Operations) retryLater(now clock.Instant, op *Operation, reason, message string) {
	op.Stage, op.retryAt = Ready, now+RetryDelay
	op.RefusalReason, op.RefusalMessage = reason, message
	if reason == "NO_QUORUM" {
		return // No other operation would pass either.
	}
	if op.Kind == "done_many" {
		return // It is in doubt, and only its number gets each part its first answer.
	}
	// Only a transient reason promises that the attempt had no effect.
	if op.attemptsInDoubt > 0 || !reasons.IsTransient(reason) {
		op.refusalsInDoubt++
		switch {
		case op.refusalsInDoubt < refusalsInDoubt || op.Sequence+limits.SequenceWindow/2 > o.lastSequence:
			return
		case op.isClaim:
			o.cancel(now, op, NotApplied, reason)
			return
		case !op.GivesBack(): // Only giving back does no harm if it takes effect twice.
			o.fail(op, Unknown, reason, message)
			return
		}
	}
	o.unanswered = without(o.unanswered, op)
	o.rest(now, op)
}

// rest has an operation wait for its retry without a number.
func (o *Operations) rest(now clock.Instant, op *Operation) {
	op.Sequence, op.early, op.merging, op.retryAt = 0, nil, merging{}, now+RetryDelay
	if !op.GivesBack() {
		op.retryAt = now + RetryDelay*clock.Instant(min(1+len(o.refused)/limits.SequenceWindow, retryDelaysMax))
	}
	at, _ := slices.BinarySearchFunc(o.refused, op.retryAt+1, func(op *Operation, t clock.Instant) int { return cmp.Compare(op.retryAt, t) })
	o.refused = slices.Insert(o.refused, at, op)
}

// reconcile compares the claims with the server's list, which is authoritative.
func (o *Operations) reconcile(attached *wire.SessionAttached) {
	listed := map[Name]wire.Claim{}
	for _, claim := range attached.Claims {
		listed[Name{Name: claim.Name}] = claim
	}
	for _, member := range attached.Members {
		listed[Name{member.Group, member.Member}] = wire.Claim{}
	}
	for _, claims := range o.claimsInOrder() {
		claim := claims[0]
		found, isListed := listed[claim.name]
		switch {
		case claim.Stage != Queued && claim.Stage != Held:
		case !isListed, claim.Stage == Held && claim.name.Member == "" && int64(found.Token) != claim.Token:
			o.lose(claim, "DELETED", "")
		case claim.Stage == Queued && found.Granted:
			o.grant(claim, found.Token)
		}
	}
}

func (o *Operations) onNotification(event *wire.SessionResponse) {
	notice := event.Notice()
	if notice == nil {
		return // This is a heartbeat, or something from a newer server.
	}
	claims := o.claims[Name{notice.Name, notice.Member}]
	if len(claims) == 0 {
		return
	}
	claim := claims[0]
	isAboutClaim := int64(event.Place.Revision) > claim.revision
	if claim.Token != 0 && event.Replaced == nil {
		isAboutClaim = int64(notice.Token) == claim.Token
	}
	switch {
	case claim.Stage == Sent:
		claim.early = append(claim.early, *event)
	case claim.Stage != Queued && claim.Stage != Held, !isAboutClaim:
	case event.Replaced != nil && notice.By != 0:
		o.lose(claim, "REPLACED", "")
	case event.Replaced != nil, event.Lost != nil:
		o.lose(claim, cmp.Or(notice.Reason, "DELETED"), notice.Note)
	case event.Granted != nil && claim.Stage == Queued:
		o.grant(claim, notice.Token)
	case event.ReleaseRequested != nil && claim.Stage == Held:
		o.events = append(o.events, ReleaseWanted{claim, notice.Note})
	}
}
