package transport

import "slices"

const (
	// A stream is first in, first out. So this much, or one larger request, is the most that can be ahead of an urgent one.
	unansweredBytesMax = 64 << 10
	// A request counts as at least this large, because a server also limits the number of those that wait.
	requestBytesMin = 256
)

// An outbox holds a stream's requests back while too much is unanswered. Their owner limits how many there are.
type outbox struct {
	ready      []byte
	held       []heldRequest
	unanswered map[uint64]int // what each request counts, by its id
	bytes      int            // the sum of those
}

type heldRequest struct {
	id    uint64
	frame []byte
}

// add copies the frame.
func (o *outbox) add(id uint64, frame []byte, isUrgent bool) {
	switch {
	case isUrgent:
		o.pass(id, frame, 0)
	case len(o.held) == 0 && o.fits(frame):
		o.pass(id, frame, costOf(frame))
	default:
		o.held = append(o.held, heldRequest{id, slices.Clone(frame)})
	}
}

func (o *outbox) onAnswered(id uint64) {
	o.bytes -= o.unanswered[id]
	delete(o.unanswered, id)
	for len(o.held) > 0 && o.fits(o.held[0].frame) {
		first := o.held[0]
		o.held[0], o.held = heldRequest{}, o.held[1:]
		o.pass(first.id, first.frame, costOf(first.frame))
	}
}

// withdraw drops a request if it is still held back.
func (o *outbox) withdraw(id uint64) {
	o.held = slices.DeleteFunc(o.held, func(r heldRequest) bool { return r.id == id })
}

func costOf(frame []byte) int { return max(len(frame), requestBytesMin) }

func (o *outbox) fits(frame []byte) bool {
	return o.bytes == 0 || o.bytes+costOf(frame) <= unansweredBytesMax
}

func (o *outbox) pass(id uint64, frame []byte, cost int) {
	o.ready = append(o.ready, frame...)
	o.bytes += cost - o.unanswered[id]
	o.unanswered[id] = cost
}
