package core

import (
	"slices"
	"testing"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

const moverTTL = time.Minute

// mover returns a safe session whose operation 1 is unanswered.
func mover() *Session {
	s := NewSession(moverTTL, func() int64 { return 1 })
	s.TakeRequests(0)
	s.OnOpened(0)
	s.Submit("give_back", nil)
	s.TakeRequests(0)
	return s
}

func expectSent(t *testing.T, s *Session, now clock.Instant, want ...string) {
	t.Helper()
	var got []string
	for _, request := range s.TakeRequests(now) {
		got = append(got, request.Kind)
	}
	if !slices.Equal(got, want) {
		t.Errorf("at %v it sends %v, not %v", now, got, want)
	}
}

func TestHintsToMoveArePacedAndIgnoredInJeopardy(t *testing.T) {
	s := mover()
	var heard []clock.Instant
	for _, now := range []clock.Instant{0, limits.MoveIntervalMin - 1, limits.MoveIntervalMin, moverTTL} {
		if s.OnEvent(now, &wire.SessionResponse{Busy: &wire.SessionBusy{}}); slices.Contains(s.TakeEvents(), Event(Busy{})) {
			heard = append(heard, now)
		}
	}
	if !slices.Equal(heard, []clock.Instant{0, limits.MoveIntervalMin}) {
		t.Errorf("it looks for the leader at %v", heard)
	}
}

func TestAMoveWaitsForAnswersAndHoldsBackOnlyNewOperations(t *testing.T) {
	s, now := mover(), moverTTL/3
	s.PauseForMove(now)
	s.Submit("enqueue", nil)
	if expectSent(t, s, now, "keep_alive"); s.IsReadyToMove(now) {
		t.Error("it moves while an operation is unanswered")
	}
	if s.OnAnswer(1, wire.Answer{}); !s.IsReadyToMove(now) {
		t.Fatal("it does not move")
	}
	s.Attach(now)
	expectSent(t, s, now, "attach")
	s.OnEvent(now, &wire.SessionResponse{Attached: &wire.SessionAttached{}})
	if expectSent(t, s, now, "enqueue", "keep_alive"); s.IsReadyToMove(now) {
		t.Error("it moves again")
	}
}

func TestASessionThatDoesNotGetQuietGoesOnWhereItIs(t *testing.T) {
	s := mover()
	s.PauseForMove(0)
	s.Submit("enqueue", nil)
	if expectSent(t, s, 0); s.NextDeadline() != limits.MovePauseMax {
		t.Errorf("it sleeps until %v", s.NextDeadline())
	}
	expectSent(t, s, limits.MovePauseMax, "enqueue")
	s.OnAnswer(1, wire.Answer{})
	if s.OnAnswer(2, wire.Answer{}); s.IsReadyToMove(limits.MovePauseMax) || s.NextDeadline() <= limits.MovePauseMax {
		t.Error("the pause has not ended")
	}
}

func TestAnOperationThatRestsInDoubtPreventsAMove(t *testing.T) {
	s := mover()
	op := s.unanswered[0]
	s.unanswered = nil
	s.rest(0, op)
	if s.PauseForMove(0); s.IsReadyToMove(0) {
		t.Error("it moves")
	}
}

func TestASessionThatCannotMoveDoesNotPause(t *testing.T) {
	for name, spoil := range map[string]func(*Session){
		"closing":  (*Session).Close,
		"detached": func(s *Session) { s.Attach(clock.Never) },
		"a join waits": func(s *Session) {
			s.Claim(Claim{Kind: "join", Name: Name{"group", "member"}, MayWait: true, Deadline: clock.Never})
			s.TakeRequests(0)
		},
	} {
		s := mover()
		spoil(s)
		if s.PauseForMove(0); s.isPaused(0) {
			t.Error(name)
		}
	}
}
