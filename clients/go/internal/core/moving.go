package core

import (
	"slices"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
)

// A session that its server calls busy would be faster at the leader. On the event Busy, the owner looks for that, calls
// PauseForMove if it has found it, and attaches there once IsReadyToMove. A move is only worth making if it harms nothing,
// so the session stays where it is after any trouble.

// Busy tells the owner to look for a leader that takes the session.
type Busy struct{}

func (s *Session) onBusy(now clock.Instant) {
	if now >= s.nextMoveAt && s.mayMove(now) {
		s.nextMoveAt = now + limits.MoveIntervalMin
		s.events = append(s.events, Busy{})
	}
}

// mayMove is false once the work has had to stop, because the session then needs the renewal that a move would drop.
func (s *Session) mayMove(now clock.Instant) bool {
	return s.IsAttached && !s.hasEnded && now < s.WorkUntil()
}

// PauseForMove holds back new operations for a moment, so that those under way can be answered.
func (s *Session) PauseForMove(now clock.Instant) {
	// A join that waits for its name may stay unanswered for ever, so each pause would be in vain.
	if s.mayMove(now) && !slices.ContainsFunc(s.unanswered, func(op *Operation) bool { return op.MayWait }) {
		s.pausedUntil = now + limits.MovePauseMax
	}
}

func (s *Session) isPaused(now clock.Instant) bool { return now < s.pausedUntil && s.mayMove(now) }

// IsReadyToMove reports whether the pause has left no operation unanswered or in doubt.
func (s *Session) IsReadyToMove(now clock.Instant) bool {
	return s.isPaused(now) && len(s.unanswered) == 0 &&
		!slices.ContainsFunc(s.refused, func(op *Operation) bool { return op.attemptsInDoubt > 0 })
}
