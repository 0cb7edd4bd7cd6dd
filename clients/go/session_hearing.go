package conclave

import (
	"context"
	"sync"

	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

const (
	// No operation has this sequence number.
	questionID = pingID - 1
	// The server repeats this in its answer, which tells that from the answer to a ping.
	questionMark = 1
)

// A hearing finds out for each renewal whether the stream still brings news. Behind a load balancer the renewal may reach
// another server, while that of the stream is cut off. Such a server still answers pings and refuses requests, so neither is news.
type hearing struct {
	stream  *transport.Duplex
	session int64

	mu         sync.Mutex
	hasRenewed bool
	isAsking   bool
	waiting    []chan<- error
}

func hearsAlready(context.Context) error { return nil }

func (h *hearing) expectNews() func(context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.hasRenewed {
		h.hasRenewed = true // The first renewal directly follows the answer to the attach.
		return hearsAlready
	}
	result := make(chan error, 1)
	h.waiting = append(h.waiting, result)
	// An operation's answer serves as well, and ours would hide that the operation is stuck.
	if !h.stream.AwaitsAnswer() {
		h.ask()
	}
	return func(ctx context.Context) error {
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ask names the session, so the server needs the leader for its answer. It needs the mutex.
func (h *hearing) ask() {
	if len(h.waiting) > 0 && !h.isAsking {
		h.isAsking = true
		question := &wire.SessionRequest{KeepAlive: &wire.KeepSessions{ID: questionMark, Sessions: []wire.Int{wire.Int(h.session)}}}
		h.stream.Send(questionID, transport.AppendFrame(nil, question), true)
	}
}

func (h *hearing) onResponse(response *wire.SessionResponse) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch kept := response.Kept; {
	case kept != nil && kept.ID == questionMark:
		h.isAsking = false
		h.stream.OnAnswered(questionID)
		if len(kept.Failed) > 0 {
			h.tell(&transport.NoAnswer{Message: "the server of the stream cannot renew the session"})
		} else {
			h.tell(nil)
		}
	case kept != nil || response.Error != nil:
		h.ask()
	default:
		h.tell(nil)
	}
}

// onLargePiece counts as news, because on a slow link all answers wait behind a large message.
func (h *hearing) onLargePiece() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tell(nil)
}

// tell needs the mutex.
func (h *hearing) tell(err error) {
	for _, result := range h.waiting {
		result <- err
	}
	h.waiting = nil
}
