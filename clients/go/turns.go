package conclave

import (
	"context"
	"slices"

	"conclave.example/conclave/internal/core"
)

// Each session needs two connections, and a process often has no more than 1,024 descriptors.
const holdersPerClientMax = 256

// A line decides which of a client's callers may claim one lock now, and with which of the client's sessions.
//
// A session can have one claim on a name, so callers that hold a lock together need a session each. A caller waits here,
// without a session, while the client's own claims already reach the caller's limit. As at the server, later callers
// never overtake it. The client's mutex guards lines and turns.
type line struct {
	slots   []int
	waiting []*turn
}

// The nil turn, which a campaign has, uses slot zero.
type turn struct {
	client   *Client
	name     string
	atOnce   int
	started  chan struct{}
	number   int // of its slot, or -1 before it has started
	hasEnded bool
}

func (c *Client) enterLine(name string, atOnce uint32) *turn {
	t := &turn{client: c, name: name, atOnce: int(min(atOnce, holdersPerClientMax)), started: make(chan struct{}), number: -1}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lines[name] == nil {
		c.lines[name] = &line{}
	}
	c.lines[name].waiting = append(c.lines[name].waiting, t)
	c.advanceLine(name)
	return t
}

func (c *Client) advanceLine(name string) {
	l := c.lines[name]
	for len(l.waiting) > 0 && len(l.slots) < l.waiting[0].atOnce {
		t := l.waiting[0]
		for t.number = 0; slices.Contains(l.slots, t.number); {
			t.number++
		}
		l.waiting, l.slots = l.waiting[1:], append(l.slots, t.number)
		c.useSlot(t.number)
		close(t.started)
	}
	if len(l.slots) == 0 {
		delete(c.lines, name)
	}
}

func (t *turn) wait(ctx context.Context, claim core.Claim) error {
	select {
	case <-t.started:
		return nil
	default:
	}
	if claim.IsTry {
		return newError(ErrRejected, "WOULD_BLOCK", "this client already holds or waits for the lock")
	}
	limited, cancel := untilInstant(ctx, claim.Deadline)
	defer cancel()
	select {
	case <-t.started:
		return nil
	case <-t.client.closing.Done():
		return closedError()
	case <-limited.Done():
	}
	if ctx.Err() != nil {
		return interruption(ctx, ErrNotApplied)
	}
	return newError(ErrNotApplied, "TIMED_OUT", "the wait has timed out, behind another caller of this client")
}

func (t *turn) slot() int {
	if t == nil {
		return 0
	}
	return t.number
}

func (t *turn) end() {
	if t == nil {
		return
	}
	c := t.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.hasEnded {
		return
	}
	t.hasEnded = true
	l := c.lines[t.name]
	if t.number < 0 {
		l.waiting = slices.DeleteFunc(l.waiting, func(other *turn) bool { return other == t })
	} else {
		l.slots = slices.DeleteFunc(l.slots, func(number int) bool { return number == t.number })
		c.leaveSlot(t.number)
	}
	c.advanceLine(t.name)
}
