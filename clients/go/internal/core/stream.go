package core

import (
	"slices"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/wire"
)

// OnResponse handles a message of the session's stream. Unlike a unary call, that also passes on what is no answer yet.
func (s *Session) OnResponse(now clock.Instant, response *wire.SessionResponse) {
	sequence := uint64(response.Sequence)
	switch {
	case response.Kept != nil:
		// This only shows that the stream lives. It comes without an error even if it has renewed nothing.
	case response.Error != nil:
		s.OnError(now, sequence, response.Error.Reason, response.Error.Message)
	case sequence == 0:
		s.OnEvent(now, response)
	default:
		s.OnPlace(response.Place)
		if op := s.findUnanswered(sequence); op != nil {
			s.onStreamedAnswer(op, response)
		}
	}
}

func (o *Operations) onStreamedAnswer(op *Operation, response *wire.SessionResponse) {
	var answer wire.Answer
	switch {
	case response.Claimed != nil && len(response.Claimed.Claims) > 0 && op.name.Member == "":
		answer.Claims = response.Claimed.Claims
		if op.Kind == "acquire" && answer.Claims[0].Token == 0 {
			o.lose(op, "DELETED", "")
			return
		}
		// A stream is in order, so the answer is newer than these events. They may be about an earlier claim on the name,
		// and a waiting candidate has no token that would show that.
		op.early = slices.DeleteFunc(op.early, func(event wire.SessionResponse) bool { return event.Granted != nil || event.Lost != nil })
	case response.Joined != nil && !response.Joined.Waits:
		answer.Revision = response.Joined.Revision
	case op.isClaim:
		return // Another session still has the member's name, and the answer follows when that is free.
	case response.Released != nil:
		answer.Held = response.Released.Held
	case response.GivenBack != nil:
		answer.Revision = response.GivenBack.Revision
	case response.TaskEnded != nil:
		answer.Revision, answer.Again, answer.Gone = response.TaskEnded.Revision, response.TaskEnded.Again, response.TaskEnded.Gone
		answer.Results = response.TaskEnded.Results
	case response.Enqueued != nil:
		answer.Results = response.Enqueued.Results
	}
	o.OnAnswer(op.Sequence, answer)
}

// ForStream returns the request as the stream takes it.
func (r Request) ForStream(session int64) wire.SessionRequest {
	message := wire.SessionRequest{Session: wire.Int(session), Sequence: wire.Uint(r.Sequence), Again: r.followsDoubt}
	if r.Kind == "enqueue_after" {
		message.EnqueueAfter = r.Body.(*wire.EnqueueMany) // Its type does not tell it from enqueue_many.
	} else {
		message.Set(r.Body)
	}
	return message
}
