package conclave

import (
	"context"
	"math"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

// A link carries the operations and events of one attachment. Opening, renewing and closing are calls beside it.
type link interface {
	// operate sends an operation without waiting. It needs the session's mutex.
	operate(request core.Request)
	// withdraw drops an operation that the link still holds back.
	withdraw(sequence uint64)
	// receive waits for a message, and appends all that have arrived.
	receive(into []wire.SessionResponse) ([]wire.SessionResponse, error)
	// hasToken reports whether the link was opened under the user's name.
	hasToken() bool
	// bindsCalls reports whether the session's calls must reach the server of the link.
	bindsCalls() bool
	// expectProgress is called as a renewal is sent. That counts only once the link has shown that it still hears the cluster.
	expectProgress() (await func(context.Context) error)
	close()
}

// openLink sends the request to attach, on the stream if that works at the server.
func (e *exchange) openLink() (link, error) {
	cluster := e.session.cluster
	attach := e.Body.(*wire.AttachSession)
	attach.Secret, attach.CanMove = e.identity.Secret, len(cluster.Endpoints) > 1
	// The probe is a renewal that the session does not count, because it has yet to hear what it has lost.
	probe := e.call(transport.Encode(wire.Fields{"identity": e.probeIdentity()}))
	probe.Path = paths["keep_alive"]
	options := transport.DialOptions{Method: "/conclave.v1.Sessions/Session", Probe: probe, Handshake: ping}
	stream, err := cluster.OpenDuplex(e.ctx, e.server, options)
	if err != nil {
		return nil, err
	}
	if stream != nil {
		l := &streamLink{session: e.session, id: e.identity.Session, stream: stream,
			liveness: streamLiveness{stream: stream, session: e.identity.Session}}
		stream.OnLargePiece = l.liveness.onLargePiece
		stream.Guard(cluster.AttemptTimeout(), l.ping)
		stream.Send(0, l.frameOf(e.Request), true)
		return l, nil
	}
	events, err := cluster.OpenStream(e.ctx, e.server, e.call(transport.Encode(wire.Fields{"session": e.identity.Session, "attach": e.Body})))
	return &jsonLink{e.session, events, cluster.AttemptTimeout()}, err
}

// probeIdentity names no session once this one is in jeopardy. If only answers are lost, probes would otherwise keep its
// claims taken while no release can be sent. A refusal serves a probe as well.
func (e *exchange) probeIdentity() identity {
	e.session.mu.Lock()
	defer e.session.mu.Unlock()
	if clock.Now() >= e.session.core.SafeUntil {
		return identity{}
	}
	return e.identity
}

// ---- The gRPC stream ----

const (
	// No valid claim is this large. A request beyond the server's limit would end the stream, and again after each retry.
	claimBytesMax = 128 << 10
	// No operation has this sequence number.
	pingID = math.MaxUint64
)

// ping names no session, so the server answers it without asking the leader.
var ping = &wire.SessionRequest{KeepAlive: &wire.KeepSessions{Sessions: []wire.Int{0}}}

type streamLink struct {
	session  *session
	id       int64
	stream   *transport.Duplex
	liveness streamLiveness
	message  wire.SessionRequest
	buffer   []byte
}

func (l *streamLink) hasToken() bool   { return l.stream.HasToken() }
func (l *streamLink) bindsCalls() bool { return false }
func (l *streamLink) close()           { l.stream.Close() }

func (l *streamLink) expectProgress() func(context.Context) error { return l.liveness.expectProgress() }

// ping sends nothing while an operation is unanswered, or its answer would hide that the operation is stuck.
func (l *streamLink) ping() {
	if !l.stream.AwaitsAnswer() {
		l.stream.Send(pingID, transport.AppendFrame(nil, ping), true)
	}
}

func (l *streamLink) frameOf(request core.Request) []byte {
	l.message = request.ForStream(l.id)
	frame := transport.AppendFrame(l.buffer[:0], &l.message)
	if l.message = (wire.SessionRequest{}); len(frame) <= limits.SmallBytesMax {
		l.buffer = frame
	}
	return frame
}

func (l *streamLink) operate(request core.Request) {
	var frame []byte
	if !isLargeEnqueue(request) {
		frame = l.frameOf(request)
	}
	if frame == nil || len(frame) > claimBytesMax {
		l.session.operateInJSON(request)
		return
	}
	if cancel, cancels := request.Body.(*wire.Cancel); cancels {
		l.stream.Withdraw(uint64(cancel.Operation))
	}
	l.stream.Send(request.Sequence, frame, request.GivesBack())
}

func (l *streamLink) withdraw(sequence uint64) { l.stream.Withdraw(sequence) }

func isLargeEnqueue(request core.Request) bool {
	size := 0
	switch body := request.Body.(type) {
	case *wire.Enqueue:
		size = len(body.Task) + len(body.Payload)
	case *wire.EnqueueMany:
		for _, task := range body.Tasks {
			size += len(task.Task) + len(task.Payload)
			for _, header := range task.Headers {
				size += len(header.Name) + len(header.Value)
			}
			size += afterBytes(task.After)
		}
	}
	return size > limits.SmallBytesMax
}

func (l *streamLink) receive(into []wire.SessionResponse) ([]wire.SessionResponse, error) {
	for len(into) == 0 || l.stream.HasNext() {
		into = append(into, wire.SessionResponse{})
		response := &into[len(into)-1]
		if err := l.stream.Next(response); err != nil {
			return nil, err
		}
		if response.Kept != nil && response.Kept.ID == 0 {
			l.stream.OnAnswered(pingID)
		} else if response.Sequence != 0 || response.Attached != nil {
			l.stream.OnAnswered(uint64(response.Sequence))
		}
		l.liveness.onResponse(response)
		if response.Error != nil && l.stream.NeedsLogin(response.Error.Reason) {
			return nil, &transport.NoAnswer{Message: response.Error.Message}
		}
	}
	return into, nil
}

// ---- The fall-back: a stream of events in JSON, and a call for each operation ----

type jsonLink struct {
	session *session
	events  *transport.Stream
	timeout time.Duration
}

func (l *jsonLink) operate(request core.Request) { l.session.operateInJSON(request) }
func (l *jsonLink) withdraw(uint64)              {}
func (l *jsonLink) hasToken() bool               { return l.events.HasToken }
func (l *jsonLink) bindsCalls() bool             { return true }
func (l *jsonLink) close()                       { l.events.Close() }

// expectProgress has nothing to wait for, because only the server of the events accepts the renewal.
func (l *jsonLink) expectProgress() func(context.Context) error { return isLiveAlready }

func (l *jsonLink) receive(into []wire.SessionResponse) ([]wire.SessionResponse, error) {
	var event wire.SessionResponse
	err := l.events.Next(l.timeout, &event)
	if event.Attached != nil {
		l.timeout = limits.EventSilenceMax
	}
	return append(into, event), err
}
