package core

import (
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/wire"
)

// RetryDelay is the pause before a refused request is sent again.
const RetryDelay = 200 * time.Millisecond

type Stage int

const (
	Ready   Stage = iota
	Blocked       // Another claim of this session has the name.
	Sent
	Queued // The claim waits at the server.
	Held
	Withdrawing
	Finished
)

type Outcome string

const (
	Done       Outcome = "done"
	Rejected   Outcome = "rejected"
	NotApplied Outcome = "not applied"
	Unknown    Outcome = "outcome unknown"
	Lost       Outcome = "lost"
	Cancelled  Outcome = "cancelled"
)

// Name is a lock or an election with an empty member, or a group with one of its members.
type Name struct{ Name, Member string }

// WorkersSuffix turns the name of a pool into that of the group of its workers.
const WorkersSuffix = ".workers"

// Claim describes an acquire, campaign, join or serve.
type Claim struct {
	Kind     string
	Body     any
	Name     Name
	Deadline clock.Instant
	// Until the claim is known to wait for another one, it lasts at least this long.
	AnswerBy clock.Instant
	IsTry    bool
	MayWait  bool // The server may keep the request unanswered until the name is free.
	// Unless it is nil, this is called when the cluster has granted or queued the claim.
	OnAccepted func()
}

type Request struct {
	Kind     string // the name of its field in SessionRequest
	Body     any
	Sequence uint64
	MayWait  bool

	followsDoubt bool // An earlier attempt may have taken effect, or may still do so.
}

// Operation's exported fields are for reading only.
type Operation struct {
	Request
	Stage     Stage
	Token     int64
	WasQueued bool
	// Why a server refused the last attempt.
	RefusalReason, RefusalMessage string

	retryAt         clock.Instant
	attemptsInDoubt int
	refusalsInDoubt int
	isReported      bool
	target          *Operation // the claim that a release or cancel withdraws
	merging         merging
	parts           []*Operation // of a merged operation
	whole           *Operation   // the merged operation that it is a part of

	// The remaining fields belong to claims.
	isClaim      bool
	onAccepted   func()
	name         Name
	revision     int64
	early        []wire.SessionResponse // notifications that have overtaken the answer
	deadline     clock.Instant
	waitUntil    clock.Instant // the deadline once it waits for another claim
	cancelledAs  Outcome
	cancelReason string
}

// GivesBack reports whether abandoning the operation would block others for as long as the session lives.
func (r Request) GivesBack() bool {
	switch r.Kind {
	case "cancel", "release", "resign", "leave", "stop_serving", "give_back", "done", "done_many", "failed", "postpone":
		return true
	}
	return false
}

func (r Request) enqueues() bool {
	return r.Kind == "enqueue" || r.Kind == "enqueue_many" || r.Kind == "enqueue_after"
}

func (op *Operation) isRetriedAfter(reason string) bool {
	return reasons.IsTransient(reason) || op.GivesBack() && !reasons.IsNothingToGiveBack(reason)
}

// An Event is Ended, ClaimLost, ReleaseWanted, ItemsUpdated or Busy.
type Event any

// Ended comes once for each operation. For a claim, Done means that it is granted.
type Ended struct {
	Operation       *Operation
	Outcome         Outcome
	Reason, Message string
	Answer          wire.Answer
}

type ClaimLost struct {
	Operation    *Operation
	Reason, Note string
}

type ReleaseWanted struct {
	Operation *Operation
	Note      string
}

type ItemsUpdated struct {
	Items    wire.Items
	Revision int64
}
