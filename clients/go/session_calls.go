package conclave

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

var paths = func() map[string]string {
	paths := map[string]string{}
	for service, kinds := range map[string][]string{
		"session":  {"open", "attach", "keep_alive", "close", "cancel"},
		"lock":     {"acquire", "release"},
		"election": {"campaign", "resign"},
		"group":    {"join", "update", "leave"},
		"pool":     {"serve", "stop_serving", "give_back"},
		"queue":    {"consume", "done", "failed", "postpone", "enqueue", "enqueue_many", "enqueue_after"},
	} {
		for _, kind := range kinds {
			paths[kind] = "/v1/" + service + "/" + kind
		}
	}
	paths["done_many"] = paths["done"]
	return paths
}()

type identity struct {
	Session             int64  `json:"session"`
	Secret              []byte `json:"secret"`
	Incarnation         uint64 `json:"incarnation"`
	Sequence            uint64 `json:"sequence"`
	RequiresEventStream bool   `json:"requires_event_stream"`
}

// An exchange is one request of a session on its way.
type exchange struct {
	core.Request
	session  *session
	ctx      context.Context
	server   *transport.Server
	identity identity
	// Only a renewal has this.
	awaitProgress func(context.Context) error
	// This ends the search for the next server. Operations have none.
	onAnswered context.CancelFunc
}

// send needs the mutex.
func (s *session) send(request core.Request) {
	if request.Sequence == 0 {
		e := s.exchangeOf(request)
		if request.Kind == "keep_alive" {
			e.awaitProgress = s.link.expectProgress()
		}
		s.cluster.Go(e.run)
	} else {
		s.link.operate(request)
	}
}

// exchangeOf needs the mutex.
func (s *session) exchangeOf(request core.Request) *exchange {
	isBound := s.core.IsAttached && s.link.bindsCalls()
	return &exchange{request, s, s.calls, s.failover.Server(), identity{s.core.ID, s.secret, s.core.Incarnation, request.Sequence, isBound}, nil, nil}
}

// operateInJSON needs the mutex.
func (s *session) operateInJSON(request core.Request) {
	e := s.exchangeOf(request)
	e.ctx, s.inJSON[request.Sequence] = context.WithCancel(e.ctx)
	if request.MayWait {
		// Nothing tells whether the connection of this call is still alive, so the call is made anew from time to time.
		s.cluster.Go(func() {
			if transport.Sleep(e.ctx, 3*s.cluster.AttemptTimeout()) {
				e.apply(func(s *session) { s.core.Repeat(request.Sequence) })
			}
		})
	}
	e.operate()
}

// endCall needs the mutex.
func (s *session) endCall(sequence uint64) {
	if cancel := s.inJSON[sequence]; cancel != nil {
		cancel()
		delete(s.inJSON, sequence)
	}
}

// reattach needs the mutex.
func (s *session) reattach(delay time.Duration) {
	s.abandonCalls()
	clear(s.inJSON)
	s.calls, s.abandonCalls = context.WithCancel(s.cluster.Context())
	s.core.Attach(clock.Now() + delay)
}

// apply changes the core, unless the exchange was abandoned.
func (e *exchange) apply(change func(s *session)) {
	e.session.mu.Lock()
	defer e.session.mu.Unlock()
	if e.ctx.Err() == nil {
		e.session.endCall(e.Sequence)
		change(e.session)
		e.session.advance()
	}
}

func (e *exchange) run() {
	var unanswered context.Context
	unanswered, e.onAnswered = context.WithCancel(e.ctx)
	defer e.onAnswered()
	e.session.cluster.WatchSilence(unanswered, e.server.Endpoint, func() {
		e.apply(func(s *session) {
			if unanswered.Err() == nil {
				s.reattach(s.failover.OnFailure(e.server, &transport.NoAnswer{Message: "no answer in time"}))
			}
		})
	})
	var err error
	switch e.Kind {
	case "open":
		err = e.open()
	case "attach":
		err = e.stayAttached()
	case "keep_alive":
		err = e.renew()
	case "close":
		if _, err = e.post(transport.Encode(e.identity)); err == nil {
			e.apply(func(s *session) { s.core.OnClosed() })
		}
	}
	if err != nil {
		e.fail(err)
	}
}

func (e *exchange) fail(err error) {
	e.apply(func(s *session) {
		if e.mustMoveAfter(transport.AsRefusal(err)) {
			s.reattach(s.failover.OnFailure(e.server, err))
		}
	})
}

// mustMoveAfter passes a refusal to the core, and reports whether the session needs another server.
func (e *exchange) mustMoveAfter(refusal *transport.Refusal) bool {
	session := e.session.core
	switch {
	case refusal == nil, e.Sequence == 0 && e.session.cluster.WaitsOut(refusal.Reason):
		return true
	case e.Kind != "keep_alive":
		session.OnError(clock.Now(), e.Sequence, refusal.Reason, refusal.Message)
		return session.NeedsServer() && !session.IsAttached
	case reasons.IsStreamTrouble(refusal.Reason):
		return true
	}
	session.OnRenewalRefused(clock.Now(), refusal.Reason, refusal.Message)
	return false
}

func (e *exchange) open() error {
	host, _ := os.Hostname()
	program, _ := os.Executable()
	_, err := e.post(transport.Encode(wire.Fields{"session": e.identity.Session, "secret": e.identity.Secret,
		"ttl_ms": wire.Milliseconds(e.session.cluster.TTL), "description": shorten(fmt.Sprint(host, " ", os.Getpid(), " ", filepath.Base(program)))}))
	if err == nil {
		e.apply(func(s *session) {
			e.onAnswered()
			s.core.OnOpened(clock.Now())
			s.core.Attach(clock.Now()) // The call has ended, so the session still needs its event stream.
		})
	}
	return err
}

func (e *exchange) stayAttached() error {
	link, err := e.openLink()
	if err != nil {
		return err
	}
	defer link.close()
	var responses []wire.SessionResponse
	for e.ctx.Err() == nil {
		if responses, err = link.receive(responses[:0]); err != nil {
			return err
		}
		e.apply(func(s *session) {
			s.link = link
			if err := s.onResponses(responses); err != nil && s.core.NeedsServer() {
				s.reattach(s.failover.OnFailure(e.server, err))
			} else if s.core.IsAttached {
				e.onAnswered()
			}
		})
		clear(responses)
	}
	return nil
}

// onResponses needs the mutex. It returns an error once the attachment is over.
func (s *session) onResponses(responses []wire.SessionResponse) error {
	now := clock.Now()
	for i := range responses {
		response := &responses[i]
		switch s.core.OnResponse(now, response); {
		case response.Ended != nil:
			return &transport.NoAnswer{Message: "it has sent the session away"}
		case response.Error != nil && !s.core.IsAttached:
			return &transport.Refusal{Reason: response.Error.Reason, Message: response.Error.Message}
		}
	}
	return nil
}

func (e *exchange) renew() error {
	sentAt := clock.Now()
	answer, err := e.post(transport.Encode(wire.Fields{"identity": e.identity}))
	if err != nil {
		return err
	}
	if answer.Kept == nil {
		return &transport.NoAnswer{Message: "it did not confirm the renewal"}
	}
	if err := e.awaitProgress(e.ctx); err != nil {
		return err
	}
	e.onAnswered()
	lacksLogin := false
	e.apply(func(s *session) {
		s.advance() // If the answer is late, the grants must first learn that their time was up.
		s.core.OnRenewed(clock.Now(), sentAt)
		s.core.OnPlace(answer.Place)
		s.failover.OnSuccess()
		s.wake()
		lacksLogin = s.cluster.User != "" && !s.link.hasToken()
	})
	// A session from before access control is renewed without a token, but gets no new work until it has shown one.
	if lacksLogin && e.session.cluster.LogInIfEnabled(e.ctx, e.server) {
		e.apply(func(s *session) { s.reattach(0) })
	}
	return nil
}

// operate makes the call in JSON. It may run under the session's mutex, so a large body is encoded elsewhere.
func (e *exchange) operate() {
	if isLargeEnqueue(e.Request) {
		e.session.cluster.Go(e.encodeAndStart)
	} else {
		e.encodeAndStart()
	}
}

func (e *exchange) encodeAndStart() {
	operation := transport.Encode(e.Body)
	end := "}"
	if e.Kind == "acquire" || e.Kind == "campaign" {
		end = `,"answer_when_claimed":true}`
	}
	body := slices.Concat([]byte(`{"identity":`), transport.Encode(&e.identity), []byte(`,"`+e.Kind+`":`), operation, []byte(end))
	e.start(e.call(body), limits.ConnectionTries)
}

func (e *exchange) start(call transport.Call, tries int) {
	var answer wire.Answer
	e.session.cluster.Start(e.ctx, e.server, call, &answer, func(err error) {
		switch {
		case err == nil:
			e.apply(func(s *session) { s.core.OnAnswer(e.Sequence, answer) })
		case isAtOtherServer(err) && tries > 1:
			e.start(call, tries-1)
		default:
			e.fail(err)
		}
	})
}

func (e *exchange) post(body []byte) (answer wire.Answer, err error) {
	for range limits.ConnectionTries {
		if err = e.session.cluster.Post(e.ctx, e.server, e.call(body), &answer); !isAtOtherServer(err) {
			break
		}
	}
	return answer, err
}

func (e *exchange) call(body []byte) transport.Call {
	call := transport.Call{Path: paths[e.Kind], Body: body, WaitsForLeader: e.Kind != "open", GoesAlone: e.Sequence == 0, GivesBack: e.GivesBack()}
	if !e.MayWait {
		call.Timeout = e.session.cluster.AttemptTimeout()
	}
	return call
}

func isAtOtherServer(err error) bool {
	refusal := transport.AsRefusal(err)
	return refusal != nil && refusal.Reason == "NOT_ATTACHED"
}
