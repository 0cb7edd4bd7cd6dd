package transport

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"conclave.example/conclave/internal/limits"
)

// Calls share a few connections. One that finds a connection free goes at once. The others wait for one, and then go
// together in a batch (docs/clients/protocol.md). Calls that give something back have a lane of their own, because others
// may wait at the server for their namespace's rate. So have large calls, which would hold up small ones, and
// calls that the server holds.
const batchPath = "/v1/batch"

// A batch of held calls keeps its connection for long, so their lane has this many.
const heldConnections = 8

// errNoBatches means that a call was not carried out, and must go to its own route.
var errNoBatches = errors.New("the server takes no batches")

var errLacksLine = errors.New("it has left a call of a batch unanswered")

// A lane has the calls that wait for one of its connections. Each connection in use has a goroutine, its carrier.
type lane struct {
	mu       sync.Mutex // also guards the lane's calls and batches
	waiting  []*sharedCall
	carriers int
	// A carrier is about to take the waiting calls, so further ones need no carrier of their own.
	isGathering bool
}

type sharedCall struct {
	request
	ctx     context.Context // Once it has ended, the call is not sent.
	timeout time.Duration
	// This runs once, without the lane's mutex. It must not wait, because it may hold up the other answers of a batch.
	onEnd func(reply)

	batch    *batch // once it is sent
	hasEnded bool
}

type reply struct {
	status int
	body   []byte
	err    error
}

type batch struct {
	calls      []*sharedCall
	timeout    time.Duration // the longest of theirs
	unanswered int           // and still wanted
	connection *connection
	sentAt     time.Time
	bytes      int
	isOver     bool // The connection is closed, or no longer the batch's.
}

// Base64 makes a merged operation a third larger, and it must not wait behind large values for that.
const largeCallBytes = 2 * limits.MergedBytesMax

// lineUp has a carrier send the call, and returns its lane.
func (s *Server) lineUp(call *sharedCall, of Call) *lane {
	l := &s.smallCalls
	switch {
	case of.IsHeld:
		l = &s.heldCalls
	case len(call.body) > largeCallBytes:
		l = &s.largeCalls
	case of.GivesBack:
		l = &s.callsThatGiveBack
	}
	l.mu.Lock()
	l.waiting = append(l.waiting, call)
	l.mu.Unlock()
	s.addCarrier(l)
	return l
}

// addCarrier starts a carrier if calls wait for one, and the lane has room.
func (s *Server) addCarrier(l *lane) {
	width := limits.LaneConnections
	if !s.cluster.takesBatches() {
		width = limits.LaneConnectionsWithoutBatches
	} else if l == &s.heldCalls {
		width = heldConnections
	}
	l.mu.Lock()
	isNeeded := len(l.waiting) > 0 && !l.isGathering && l.carriers < width
	if isNeeded {
		l.carriers++
		l.isGathering = true
	}
	l.mu.Unlock()
	if isNeeded {
		s.cluster.Go(func() { s.carry(l) })
	}
}

// The client remembers a batch that was turned down, and not the server, because a failover may follow.
func (c *Cluster) pauseBatches() {
	until := time.Now().Add(limits.SinglyFor)
	c.singlyUntil.Store(&until)
}

func (c *Cluster) takesBatches() bool {
	until := c.singlyUntil.Load()
	return until == nil || time.Now().After(*until)
}

// share makes a call on a connection that it may share with others, and waits for it.
func (s *Server) share(ctx context.Context, r request, of Call) reply {
	ended := make(chan reply, 1)
	call := &sharedCall{request: r, ctx: ctx, timeout: of.Timeout, onEnd: func(answer reply) { ended <- answer }}
	l := s.lineUp(call, of)
	timer := time.NewTimer(of.Timeout)
	defer timer.Stop()
	for {
		select {
		case answer := <-ended:
			return answer
		case <-ctx.Done():
			l.giveUp(call, ctx.Err())
		case <-timer.C:
			left, why := l.timeLeft(call, of.EndBy)
			if left > 0 {
				timer.Reset(left)
				continue
			}
			l.giveUp(call, why)
		}
		return <-ended
	}
}

// timeLeft returns how much longer a call may take because its exchange advances, and its error after that.
func (l *lane) timeLeft(call *sharedCall, endBy time.Time) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if call.batch == nil {
		return 0, os.ErrDeadlineExceeded
	}
	heardAt := call.batch.connection.lastHeard()
	left := time.Until(cmp.Or(heardAt, call.batch.sentAt).Add(call.timeout))
	switch {
	case left <= 0 || endBy.IsZero() || left < time.Until(endBy):
		return left, os.ErrDeadlineExceeded
	case heardAt.IsZero():
		return time.Until(endBy), os.ErrDeadlineExceeded
	}
	return time.Until(endBy), errTooSlow
}

func (l *lane) giveUp(call *sharedCall, why error) {
	l.mu.Lock()
	b, isFirst, err := call.batch, call.markEnded(), noAnswer(why)
	if err.NotSent = b == nil; err.NotSent {
		l.waiting = slices.DeleteFunc(l.waiting, func(other *sharedCall) bool { return other == call })
	} else if isFirst && b.unanswered == 0 && !b.isOver {
		// The server then drops the calls that it has not begun.
		b.isOver = true
		b.connection.close()
	}
	l.mu.Unlock()
	if isFirst {
		call.onEnd(reply{err: err})
	}
}

// markEnded needs the lane's mutex. It returns false if the call had ended before.
func (c *sharedCall) markEnded() bool {
	if c.hasEnded {
		return false
	}
	if c.hasEnded = true; c.batch != nil {
		c.batch.unanswered--
	}
	return true
}

// end gives the answer to those of the calls that have none yet, and reports whether there were any.
func (l *lane) end(calls []*sharedCall, answer reply) (wereAny bool) {
	for _, call := range calls {
		l.mu.Lock()
		isFirst := call.markEnded()
		l.mu.Unlock()
		if isFirst {
			call.onEnd(answer)
			wereAny = true
		}
	}
	return wereAny
}

// carry sends batches until no call waits.
func (s *Server) carry(l *lane) {
	for more := true; more; {
		if l == &s.heldCalls {
			Sleep(s.cluster.background, l.timeToGather())
		}
		connection, err := s.take(s.cluster.background)
		if err == nil {
			err = s.send(l, connection)
		}
		if err != nil {
			// The waiting calls can still try another server.
			l.end(l.takeAll(), reply{err: &NoAnswer{Message: err.Error(), NotSent: true}})
		}
		more = l.goesOn()
	}
}

// timeToGather doubles with each connection in use. Otherwise the first few calls of a burst would take all connections,
// and keep the others waiting.
func (l *lane) timeToGather() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.carriers == 1 || len(l.waiting) >= limits.BatchCallsMax {
		return 0
	}
	return time.Millisecond << min(l.carriers-1, heldConnections)
}

func (l *lane) takeAll() (calls []*sharedCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls, l.waiting = l.waiting, nil
	return calls
}

// goesOn reports whether a carrier is still needed.
func (l *lane) goesOn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isGathering = len(l.waiting) > 0; !l.isGathering {
		l.carriers--
	}
	return l.isGathering
}

// gather takes the first waiting call, those that can go with it, and those that are no longer wanted.
func (l *lane) gather(connection *connection, takesBatches bool) (b *batch, unwanted []*sharedCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, size := &batch{connection: connection, sentAt: time.Now()}, 0
	l.waiting = slices.DeleteFunc(l.waiting, func(call *sharedCall) bool {
		switch {
		case call.ctx.Err() != nil:
			unwanted = append(unwanted, call)
		case len(b.calls) > 0 && (!takesBatches || call.headers != b.calls[0].headers ||
			len(b.calls) == limits.BatchCallsMax || size+len(call.body) > limits.BatchBytesMax):
			return false
		default:
			call.batch, b.calls, b.timeout, size = b, append(b.calls, call), max(b.timeout, call.timeout), size+len(call.body)
		}
		return true
	})
	b.unanswered, b.bytes, l.isGathering = len(b.calls), size, false
	return b, unwanted
}

// send makes one exchange. It returns an error if the connection has failed while calls were waiting for their answers.
func (s *Server) send(l *lane, connection *connection) error {
	b, unwanted := l.gather(connection, s.cluster.takesBatches())
	s.addCarrier(l)
	if l.end(unwanted, reply{err: notSent(context.Canceled)}); len(b.calls) == 0 {
		s.putBack(connection)
		return nil
	}
	connection.giveUpAfterSilence(b.timeout)
	stopWatchdog := s.startUploadWatchdog(connection, b.bytes, b.timeout)
	stopClosing := context.AfterFunc(s.cluster.background, connection.close)
	stopWatching := func(bool) {}
	if l != &s.heldCalls {
		stopWatching = s.cluster.watchExchange(s.Endpoint, connection)
	}
	isUsable, err := s.exchange(l, b)
	stopWatching(err == nil)
	stopWatchdog()

	l.mu.Lock()
	isUsable, b.isOver = stopClosing() && isUsable && !b.isOver, true
	l.mu.Unlock()
	if isUsable {
		s.putBack(connection)
	} else {
		connection.close()
	}
	if silence := noAnswer(cmp.Or(err, errLacksLine)); l.end(b.calls, reply{err: silence}) {
		return silence
	}
	return nil
}

// exchange hands each answer to its caller as it arrives, and returns whether the connection can carry another request.
func (s *Server) exchange(l *lane, b *batch) (isUsable bool, err error) {
	response, err := b.connection.send(b.request())
	if err != nil {
		return false, err
	}
	isUsable = !response.Close
	deliver := func(calls []*sharedCall, answer reply) {
		isUsable = isUsable && (answer.err != nil || leavesUsable(answer.status, answer.body))
		l.end(calls, answer)
	}
	if len(b.calls) == 1 || response.StatusCode != 200 {
		body, err := readBody(response)
		if err != nil {
			return false, err
		}
		answer := reply{status: response.StatusCode, body: body}
		if len(b.calls) > 1 && refusesBatches(answer) {
			s.cluster.pauseBatches()
			answer = reply{err: errNoBatches}
		} else if len(b.calls) > 1 && mayBeFromProxy(answer) {
			// A proxy may have closed the route, but it may as well have passed the batch on.
			s.cluster.pauseBatches()
			isUsable, answer = false, reply{err: &NoAnswer{Message: batchPath + " was answered with HTTP " + strconv.Itoa(answer.status) +
				"; a proxy that closes this route must answer 403"}}
		}
		deliver(b.calls, answer)
		return isUsable, nil
	}
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(b.connection.lineBuffer(), bodyBytesMax)
	for lines.Split(wholeLines); lines.Scan(); {
		index, answer, ok := parseLine(lines.Bytes())
		if !ok || index >= len(b.calls) {
			return false, errors.New("its answer to a batch cannot be read")
		}
		deliver(b.calls[index:index+1], answer)
	}
	return isUsable && lines.Err() == nil, lines.Err()
}

func (b *batch) request() request {
	if len(b.calls) == 1 {
		return b.calls[0].request
	}
	size := 0
	for _, call := range b.calls {
		size += len(call.path) + len(call.body) + 2
	}
	body := make([]byte, 0, size)
	for _, call := range b.calls {
		body = append(append(append(append(body, call.path...), ' '), call.body...), '\n')
	}
	return request{batchPath, body, b.calls[0].headers}
}

// refusesBatches recognises a proxy that lets only some requests through.
func refusesBatches(answer reply) bool {
	isProxy := mayBeFromProxy(answer)
	return answer.status == 404 || answer.status == 405 || answer.status == 501 || isProxy && (answer.status == 403 || answer.status == 413)
}

func mayBeFromProxy(answer reply) bool {
	var refusal struct{ Code int }
	return decode(answer.body, &refusal) != nil || refusal.Code == 0
}

// wholeLines leaves out a last line that was cut short.
func wholeLines(data []byte, _ bool) (int, []byte, error) {
	if end := bytes.IndexByte(data, '\n'); end >= 0 {
		return end + 1, data[:end], nil
	}
	return 0, nil, nil
}

func parseLine(line []byte) (index int, answer reply, ok bool) {
	indexText, rest, _ := bytes.Cut(line, []byte(" "))
	statusText, body, _ := bytes.Cut(rest, []byte(" "))
	index, indexErr := strconv.Atoi(string(indexText))
	status, statusErr := strconv.Atoi(string(statusText))
	return index, reply{status: status, body: bytes.Clone(body)}, indexErr == nil && statusErr == nil && index >= 0
}
