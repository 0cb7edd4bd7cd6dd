package core

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/wire"
)

// clients/conformance/README.md describes the fields.
type step struct {
	At                                                    *wire.Int
	WaitMs                                                *wire.Int `json:"wait_ms"`
	Call, As, Of, Name, Member, Item, Answer, Error, Link string
	IfFree                                                bool `json:"if_free"`
	Try                                                   bool
	Capacity                                              *uint32
	Times                                                 int
	Token                                                 int64
	Receive                                               json.RawMessage

	Told, Items               []string
	Sends, Again, Holds, Owns *[]string
	State                     *State
	SendsCount                *int      `json:"sends_count"`
	SafeUntil                 *wire.Int `json:"safe_until"`
	SessionIDs                *int64    `json:"session_ids"`
	NeedsServer               *bool     `json:"needs_server"`
}

type player struct {
	*Session
	t           *testing.T
	isOnStream  bool
	now         clock.Instant
	calls       map[string]*Operation
	labels      map[*Operation]string
	renewals    []clock.Instant
	assignments Assignments
	running     map[Assignment]bool
	returning   map[*Operation]Assignment
}

func TestVectors(t *testing.T) {
	directory := cmp.Or(os.Getenv("CONCLAVE_VECTORS"), "../../../conformance")
	if _, err := os.Stat(directory); err != nil {
		t.Skip("the vectors are in Conclave's repository, outside this module")
	}
	common, _ := filepath.Glob(directory + "/*.json")
	merged, _ := filepath.Glob(directory + "/merging/*.json")
	overHTTP, _ := filepath.Glob(directory + "/http/*.json")
	onStream, _ := filepath.Glob(directory + "/stream/*.json")
	count := 0
	for _, path := range slices.Concat(common, merged, overHTTP, onStream) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var vectors []struct {
			Name  string
			TTL   wire.Int `json:"ttl_ms"`
			Steps []step
		}
		decoder := json.NewDecoder(strings.NewReader(string(text)))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&vectors); err != nil {
			t.Fatal(path, err)
		}
		for _, vector := range vectors {
			count++
			if !slices.Contains(onStream, path) {
				t.Run("JSON/"+vector.Name, func(t *testing.T) { play(t, vector.TTL.Duration(), vector.Steps, false) })
			}
			if !slices.Contains(overHTTP, path) {
				t.Run("stream/"+vector.Name, func(t *testing.T) { play(t, vector.TTL.Duration(), vector.Steps, true) })
			}
		}
	}
	if count < 60 {
		t.Errorf("found only %d vectors", count)
	}
}

func play(t *testing.T, ttl time.Duration, steps []step, isOnStream bool) {
	var lastID int64
	p := player{Session: NewSession(ttl, func() int64 { lastID++; return lastID }), t: t, calls: map[string]*Operation{},
		labels: map[*Operation]string{}, running: map[Assignment]bool{}, returning: map[*Operation]Assignment{}, isOnStream: isOnStream}
	for number, step := range steps {
		p.act(step)
		if p.check(step); t.Failed() {
			t.Fatalf("in step %d", number+1)
		}
	}
}

func (p *player) act(s step) {
	if s.At != nil {
		p.now = s.At.Duration()
	}
	// Like the real owner, this ticks only when the core has asked for it.
	if p.NextDeadline() <= p.now {
		p.Tick(p.now)
	}
	switch {
	case s.Call != "":
		p.call(s, "")
		for i := 1; i < s.Times; i++ {
			p.call(s, strconv.Itoa(i))
		}
	case s.Answer == "open":
		p.OnOpened(p.now)
	case s.Answer == "close":
		p.OnClosed()
	case s.Answer != "" && s.Error != "":
		p.OnRenewalRefused(p.now, s.Error, "")
		p.renewals = p.renewals[1:]
	case s.Answer != "":
		p.OnRenewed(p.now, p.renewals[0])
		p.renewals = p.renewals[1:]
	case s.Receive != nil:
		p.receive(s.Receive)
	case s.Link != "":
		p.Attach(map[string]clock.Instant{"up": p.now, "down": clock.Never}[s.Link])
		p.renewals = nil
	}
}

func (p *player) call(s step, suffix string) {
	var op *Operation
	switch s.Call {
	case "close":
		p.Close()
		return
	case "cancel":
		p.Cancel(p.now, p.calls[s.Of])
		return
	case "release":
		op = p.Release(p.calls[s.Of])
	case "consume", "enqueue":
		var body any
		if s.Capacity != nil {
			body = &wire.Consume{Capacity: *s.Capacity}
		}
		op = p.Submit(s.Call, body)
	case "enqueue_unnamed":
		op = p.SubmitUnnamed(&wire.Enqueue{Queue: s.Name})
	case "give_back", "done", "failed":
		if s.Call == "done" {
			op = p.SubmitDone(&wire.Done{Queue: s.Name, Task: s.Item + suffix, Token: wire.Int(s.Token)})
		} else {
			op = p.Submit(s.Call, nil)
		}
		p.returning[op] = Assignment{s.Name, s.Item + suffix, s.Token}
		delete(p.running, p.returning[op])
	default:
		claim := Claim{Kind: s.Call, Name: Name{s.Name + suffix, s.Member}, IsTry: s.Try, MayWait: s.IfFree, Deadline: clock.Never}
		if s.Call == "serve" {
			claim.Name.Name += WorkersSuffix
		}
		if s.WaitMs != nil {
			claim.Deadline = p.now + s.WaitMs.Duration()
		}
		op = p.Claim(claim)
	}
	p.calls[s.As+suffix], p.labels[op] = op, s.As+suffix
}

func decode[T any](t *testing.T, text []byte) (value T) {
	if err := json.Unmarshal(text, &value); err != nil {
		t.Fatal(err)
	}
	return value
}

func (p *player) receive(text []byte) {
	head := decode[struct {
		Sequence wire.Int
		Error    *wire.Error
	}](p.t, text)
	switch {
	case p.isOnStream, head.Sequence == 0:
		response := decode[wire.SessionResponse](p.t, text)
		p.OnResponse(p.now, &response)
		response = wire.SessionResponse{} // The real owner uses its memory again.
	case head.Error != nil:
		p.OnError(p.now, uint64(head.Sequence), head.Error.Reason, "")
	default:
		for field, answer := range decode[map[string]json.RawMessage](p.t, text) {
			if field != "sequence" {
				p.OnAnswer(uint64(head.Sequence), decode[wire.Answer](p.t, answer))
			}
		}
	}
}

func (p *player) takeSent() (sent, again []string) {
	for _, request := range p.TakeRequests(p.now) {
		if attach, ok := request.Body.(*wire.AttachSession); ok {
			request.Sequence = uint64(attach.Incarnation)
		}
		sent = append(sent, strings.TrimSuffix(fmt.Sprint(request.Kind, " ", request.Sequence), " 0"))
		// The player's calls have no bodies.
		if request.Body = (&wire.Done{}); request.ForStream(p.ID).Again {
			again = append(again, sent[len(sent)-1])
		}
		if request.Kind == "keep_alive" {
			p.renewals = append(p.renewals, p.now)
		}
	}
	return sent, again
}

func (p *player) takeTold() (told, items []string) {
	var changes []Change
	for _, event := range p.TakeEvents() {
		switch event := event.(type) {
		case Ended:
			told = append(told, strings.TrimSpace(fmt.Sprint(p.labels[event.Operation], " ", event.Outcome, " ", event.Reason)))
			if assignment, ok := p.returning[event.Operation]; ok && event.Outcome == Done {
				p.assignments.OnReturned(assignment, int64(event.Answer.Revision))
			}
		case ClaimLost:
			told = append(told, p.labels[event.Operation]+" revoked "+event.Reason)
		case ReleaseWanted:
			told = append(told, p.labels[event.Operation]+" wanted")
		case ItemsUpdated:
			changes = append(changes, p.assignments.Apply(event)...)
		}
	}
	for assignment := range p.running {
		if p.HasEnded() {
			changes = append(changes, Change{Kind: ItemLost, Assignment: assignment})
		}
	}
	for _, change := range changes {
		if change.Kind == ItemAssigned || p.running[change.Assignment] && change.Kind != ItemListed {
			p.running[change.Assignment] = change.Kind != ItemLost
			items = append(items, fmt.Sprint(change.Source, "/", change.Name, " ", change.Token, " ", change.Kind))
		}
	}
	return told, items
}

func (p *player) check(s step) {
	sent, again := p.takeSent()
	told, items := p.takeTold()
	var holds, owns []string
	for label, op := range p.calls {
		if op.Stage == Held && p.State == Safe {
			holds = append(holds, fmt.Sprint(label, " ", op.Token))
		}
	}
	for assignment, isRunning := range p.running {
		if isRunning && p.State == Safe {
			owns = append(owns, fmt.Sprint(assignment.Source, "/", assignment.Name, " ", assignment.Token))
		}
	}
	slices.Sort(told)
	slices.Sort(items)
	slices.Sort(holds)
	slices.Sort(owns)
	expect(p.t, "told", told, &s.Told)
	expect(p.t, "items", items, &s.Items)
	expect(p.t, "sends", sent, s.Sends)
	expect(p.t, "again", again, s.Again)
	expect(p.t, "sends_count", len(sent), s.SendsCount)
	expect(p.t, "holds", holds, s.Holds)
	expect(p.t, "owns", owns, s.Owns)
	expect(p.t, "state", p.State, s.State)
	expect(p.t, "safe_until", wire.Int(p.SafeUntil.Milliseconds()), s.SafeUntil)
	expect(p.t, "session_ids", p.ID, s.SessionIDs)
	expect(p.t, "needs_server", p.NeedsServer(), s.NeedsServer)
}

func expect[T any](t *testing.T, field string, got T, want *T) {
	if want != nil && fmt.Sprint(got) != fmt.Sprint(*want) {
		t.Errorf("%s: got %v, want %v", field, got, *want)
	}
}
