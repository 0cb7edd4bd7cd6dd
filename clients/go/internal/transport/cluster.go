// Package transport makes JSON calls and opens gRPC streams to the servers of one cluster. It keeps connections, chooses
// the cluster, logs in and classifies errors.
package transport

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave/internal/limits"
)

type Options struct {
	Endpoints       []string // HOST:PORT
	LearnsAddresses bool
	TLS             func() *tls.Config // for each new connection; nil for plain text
	CertFile        string             // It is empty unless TLS has its certificate from this file.
	User            string
	Passwords       []string      // The next one is tried if a login is refused.
	PasswordFile    *PasswordFile // It replaces Passwords unless it is nil.
	Pin             ClusterName
	TTL, Timeout    time.Duration
	Logger          *slog.Logger
}

// AttemptTimeout is how long a server may be silent before it is given up for the next one.
func (o *Options) AttemptTimeout() time.Duration { return min(o.TTL/3, limits.AttemptTimeoutMax) }

// A Cluster is safe for concurrent use.
type Cluster struct {
	Options
	choice    choice
	login     login
	inquiry   inquiry
	members   members
	names     names
	fallback  fallback
	watchHubs watchHubs
	outage    outage
	spares    spares

	certificates certificates
	identities   identities
	hasWorked    atomic.Bool
	singlyUntil  atomic.Pointer[time.Time]

	background context.Context
	cancel     context.CancelFunc
	mu         sync.RWMutex // keeps Go apart from the start of Close
	goroutines sync.WaitGroup
}

func NewCluster(options Options) *Cluster {
	c := &Cluster{Options: options}
	c.background, c.cancel = context.WithCancel(context.Background())
	// A single endpoint leaves nothing to choose.
	c.choice.chosen, c.choice.isMade = options.Pin, len(options.Endpoints) == 1
	c.login.isDue, c.login.attempts = options.User != "", map[string]*flight{}
	c.choice.voterIDs = map[string]string{}
	c.inquiry.cluster, c.inquiry.reports, c.inquiry.news = c, map[string]report{}, make(chan struct{})
	c.names.known, c.names.lookups = map[string][]string{}, map[string]*flight{}
	c.watchHubs.byKey, c.identities.latest = map[hubKey]*watchHub{}, map[string]*question{}
	if options.CertFile != "" {
		c.Go(c.watchCertificate)
	}
	return c
}

// Context ends with Close.
func (c *Cluster) Context() context.Context { return c.background }

// Go starts a goroutine that Close waits for. It must end soon after Context does.
func (c *Cluster) Go(run func()) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.background.Err() != nil {
		go run()
		return
	}
	c.goroutines.Go(run)
}

func (c *Cluster) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.goroutines.Wait()
	c.spares.close()
}

// A flight is work that concurrent calls share, and that continues even if they give up.
type flight struct {
	done    chan struct{}
	err     error
	endedAt time.Time
}

func (c *Cluster) startFlight(run func(context.Context) error) *flight {
	f := &flight{done: make(chan struct{})}
	c.Go(func() {
		f.err = run(c.background)
		f.endedAt = time.Now()
		close(f.done)
	})
	return f
}

func (f *flight) hasEnded() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

func (f *flight) wait(ctx context.Context) error {
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return notSent(ctx.Err())
	}
}

type Call struct {
	Path    string
	Body    []byte
	Timeout time.Duration // for the server's silence. Zero is no limit.
	// Unless it goes alone, a call that advances goes on beyond the timeout, until this time if that is set.
	EndBy time.Time
	// A server waits longer for a leader than an attempt lasts, and so would seem silent. Only the calls of an open
	// session let it wait, because a refusal would move the whole session.
	WaitsForLeader bool
	// It gets a connection of its own, and so waits for no other call. So does every call without a timeout.
	GoesAlone bool
	// It releases or finishes something, which no limit holds up.
	GivesBack bool
	// The server holds it on purpose, as it does a wait for a result. So it must hold up no other call, and is no silence.
	IsHeld bool
	// A watch asks for an empty message this often.
	Heartbeat time.Duration

	cluster ClusterName // replaces the chosen one
}

func (c Call) request(token, cluster string) request {
	return request{c.Path, c.Body, headers{token, cmp.Or(c.cluster.String(), cluster), !c.WaitsForLeader, c.Heartbeat}}
}

// Start is like Post, but returns at once, and usually needs no goroutine. Another goroutine calls done, which must not wait.
// If ctx ends after a small call was sent, that may be as late as its timeout.
func (c *Cluster) Start(ctx context.Context, server *Server, call Call, answer any, done func(error)) {
	post := func() { c.Go(func() { done(c.Post(ctx, server, call, answer)) }) }
	token, loginErr := c.currentToken(withoutWaiting, server)
	cluster, choiceErr := c.chosenFor(withoutWaiting, server)
	if loginErr != nil || choiceErr != nil || !call.mayShare() {
		post()
		return
	}
	shared := &sharedCall{request: call.request(token, cluster), ctx: ctx, timeout: call.Timeout, onEnd: func(result reply) {
		if err := c.conclude(server, call, result, answer); err == errNoBatches || c.shouldLogInAgain(token, err) {
			post()
		} else {
			done(err)
		}
	}}
	if l := server.lineUp(shared, call); l == &server.largeCalls {
		context.AfterFunc(ctx, func() { l.giveUp(shared, ctx.Err()) })
	}
}

var withoutWaiting = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// Post makes a call on one server, and decodes the response into answer.
func (c *Cluster) Post(ctx context.Context, server *Server, call Call, answer any) error {
	for isFirst := true; ; isFirst = false {
		token, err := c.tokenFor(ctx, server, call)
		if err != nil {
			return err
		}
		if err = c.postAs(ctx, server, call, token, answer); !c.shouldLogInAgain(token, err) || !isFirst {
			return err
		}
	}
}

func (c *Cluster) postAs(ctx context.Context, server *Server, call Call, token string, answer any) error {
	cluster, err := c.nameFor(ctx, server)
	if err != nil {
		return err
	}
	r := call.request(token, cluster)
	result := reply{err: errNoBatches}
	if !call.mayShare() {
		result = server.postAlone(ctx, r, call.Timeout)
	}
	for result.err == errNoBatches {
		result = server.share(ctx, r, call)
	}
	if result.status == 200 {
		pinIn(ctx).begin(cluster)
	}
	return c.conclude(server, call, result, answer)
}

func (c Call) mayShare() bool { return !c.GoesAlone && c.Timeout > 0 }

func (c *Cluster) conclude(server *Server, call Call, result reply, answer any) error {
	if result.err != nil {
		return result.err
	}
	if server.onHeard(); result.status != 200 {
		return c.refusal(call.Path, result.status, result.body)
	}
	c.onAnswer(server)
	return decode(result.body, answer)
}

func (s *Server) postAlone(ctx context.Context, r request, timeout time.Duration) reply {
	connection, err := s.take(ctx)
	if err != nil {
		return reply{err: err}
	}
	connection.giveUpAfter(timeout)
	stopWatching := func(bool) {}
	// Waits and logins may rightly take long.
	if timeout > 0 && r.path != loginPath {
		stopWatching = s.cluster.watchExchange(s.Endpoint, connection)
	}
	status, body, isUsable, err := connection.post(ctx, r)
	if stopWatching(err == nil); isUsable && leavesUsable(status, body) {
		s.putBack(connection)
	} else {
		connection.close()
	}
	return reply{status, body, err}
}

// leavesUsable reports whether a connection is worth keeping after this answer. Behind a load balancer, a new one may reach
// a better server, or the one that has the session.
func leavesUsable(status int, body []byte) bool {
	if status == 200 {
		return true
	}
	refusal := AsRefusal(errorOf("", status, body))
	return refusal != nil && refusal.Reason != "NOT_ATTACHED" && refusal.Reason != "WRONG_CLUSTER"
}

func decode(body []byte, answer any) error {
	if err := json.Unmarshal(body, answer); err != nil {
		return &NoAnswer{Message: "its response cannot be read: " + err.Error()}
	}
	return nil
}

func (c *Cluster) refusal(path string, status int, body []byte) error {
	err := errorOf(path, status, body)
	if refusal := AsRefusal(err); refusal != nil && refusal.Reason == "WRONG_CLUSTER" {
		c.onWrongCluster()
		return &NoAnswer{Message: refusal.Message, NotSent: true}
	}
	return err
}

// A Stream reads the messages of a streaming call from one server.
type Stream struct {
	HasToken bool // It was opened under the user's name.

	cluster     *Cluster
	path, token string
	connection  *connection
	stop        func() bool
	logIn       func() (token string, err error)
	lines       *bufio.Scanner
}

// OpenStream starts a call, whose timeout limits the wait for the head of the response. The stream ends with ctx.
func (c *Cluster) OpenStream(ctx context.Context, server *Server, call Call) (*Stream, error) {
	h, err := c.headersFor(ctx, server, call)
	if err != nil {
		return nil, err
	}
	connection, err := server.take(ctx)
	if err != nil {
		return nil, err
	}
	s := &Stream{HasToken: h.token != "", cluster: c, path: call.Path, token: h.token, connection: connection,
		stop: context.AfterFunc(ctx, connection.close), logIn: func() (string, error) { return c.currentToken(ctx, server) }}
	connection.giveUpAfter(call.Timeout)
	response, err := connection.send(request{call.Path, call.Body, h})
	if err != nil {
		s.Close()
		return nil, noAnswer(err)
	}
	if response.StatusCode != 200 {
		defer s.Close()
		body, err := readBody(response)
		if err != nil {
			return nil, noAnswer(err)
		}
		return nil, s.refusal(response.StatusCode, body)
	}
	c.onAnswer(server)
	pinIn(ctx).begin(h.cluster)
	s.lines = bufio.NewScanner(response.Body)
	s.lines.Buffer(nil, bodyBytesMax)
	return s, nil
}

// Next decodes the next message, unless no byte comes for silenceMax. A stream never ends without an error.
func (s *Stream) Next(silenceMax time.Duration, message any) error {
	s.connection.giveUpAfterSilence(silenceMax)
	for s.lines.Scan() {
		if len(bytes.TrimSpace(s.lines.Bytes())) == 0 {
			continue
		}
		line := struct{ Result, Error any }{Result: message}
		if err := decode(s.lines.Bytes(), &line); err != nil || line.Error == nil {
			return err
		}
		return s.refusal(200, s.lines.Bytes())
	}
	if err := s.lines.Err(); err != nil {
		return noAnswer(err)
	}
	return &NoAnswer{Message: "it ended the stream"}
}

func (s *Stream) Close() {
	s.stop()
	s.connection.close()
}

func (s *Stream) refusal(status int, body []byte) error {
	err := s.cluster.refusal(s.path, status, body)
	if !s.cluster.shouldLogInAgain(s.token, err) {
		return err
	}
	// If access control is still off, the next stream would be refused in the same way.
	if s.token == "" {
		if token, failure := s.logIn(); token == "" && failure == nil {
			return err
		}
	}
	return &NoAnswer{Message: err.Error()}
}

// Encode marshals a request, which consists of types that cannot fail.
func Encode(request any) []byte {
	body, err := json.Marshal(request)
	if err != nil {
		panic("conclave: " + err.Error())
	}
	return body
}
