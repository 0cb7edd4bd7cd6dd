package conclave

import (
	"context"
	"errors"
	"reflect"
	"time"

	"conclave.example/conclave/internal/transport"
)

// Proxies close a connection that is idle for long.
const heartbeatMax = 10 * time.Second

// errReaderLeft ends a feed whose application has left its loop.
var errReaderLeft = errors.New("the reader has left")

// A feed is a stream of messages that can go on at another server. Its functions end it with an *Error or errReaderLeft.
type feed[Message any] interface {
	// resume continues the stream at the server.
	resume(ctx context.Context, server *transport.Server) (source[Message], error)
	onMessage(message Message) error
	// startOver forgets its place, because the cluster has another history now. It returns false if the feed must end.
	startOver() bool
}

// A source has a feed's messages from one server. It never ends without an error.
type source[Message any] interface {
	Next(message *Message) error
	Close()
}

// errQuiet ends a source that cannot tell whether its server has nothing to say, or is dead.
var errQuiet = &transport.NoAnswer{Message: "no answer in time"}

// jsonSource has a connection of its own.
type jsonSource[Message any] struct {
	*transport.Stream
	timeout time.Duration
}

func listen[Message any](ctx context.Context, cluster *transport.Cluster, server *transport.Server, call transport.Call) (source[Message], error) {
	call.Timeout, call.Heartbeat = cluster.Timeout, min(cluster.Timeout/3, heartbeatMax)
	askedAt := time.Now()
	stream, err := cluster.OpenStream(ctx, server, call)
	s := jsonSource[Message]{stream, call.Timeout}
	return s, s.explain(err, askedAt)
}

func (s jsonSource[Message]) Next(message *Message) error {
	askedAt := time.Now()
	return s.explain(s.Stream.Next(s.timeout, message), askedAt)
}

func (s jsonSource[Message]) explain(err error, askedAt time.Time) error {
	if err != nil && transport.AsRefusal(err) == nil && time.Since(askedAt) >= s.timeout {
		return errQuiet
	}
	return err
}

// follow returns nil when ctx ends. It begins at the server of the client's calls, and a vain wait for the first message
// counts against that server like a call, so that the next feed begins elsewhere.
func follow[Message any](ctx context.Context, c *Client, f feed[Message]) error {
	first, askedAt, hasBegun := c.caller.failover.Server(), time.Now(), false
	failover := c.cluster.NewFailoverAt(first)
	defer failover.Close()
	for within := ctx; ctx.Err() == nil; {
		server := failover.Server()
		err := read(within, server, f, func() {
			hasBegun = true
			failover.OnSuccess()
		})
		if err == errReaderLeft || asError(err) != nil {
			return err
		}
		refusal := transport.AsRefusal(err)
		if !hasBegun && refusal == nil {
			c.caller.failover.OnGivenUp(first, askedAt)
		}
		switch {
		case ctx.Err() != nil, err == transport.ErrBehind:
		case refusal != nil && refusal.Reason == "PLACE_UNKNOWN" && f.startOver():
			within = transport.WithClusterPin(ctx)
			transport.Sleep(ctx, failover.OnFailure(server, err))
		case refusal != nil && !refusal.IsServerTrouble() && !c.cluster.WaitsOut(refusal.Reason):
			return newError(ErrRejected, refusal.Reason, "%v", err)
		case err == errQuiet && hasBegun:
			// The connection is dead, or a proxy holds the heartbeats back. Resuming elsewhere is cheap, and right in both cases.
			failover.Advance()
		default:
			transport.Sleep(ctx, failover.OnFailure(server, err))
		}
	}
	return nil
}

// followHere follows a feed on the reader's goroutine, so its source knows when the reader is slow.
func followHere[Message, T any](ctx context.Context, c *Client, f feed[Message], yield func(T, error) bool) {
	following, cancel := c.untilClosed(ctx)
	defer cancel()
	if err := firstError(follow(following, c, f), ctx.Err()); err != nil && err != errReaderLeft {
		yield(*new(T), err)
	}
}

func read[Message any](ctx context.Context, server *transport.Server, f feed[Message], onAnswer func()) error {
	source, err := f.resume(ctx, server)
	if err != nil {
		return err
	}
	defer source.Close()
	for {
		var message Message
		if err := source.Next(&message); err != nil {
			return err
		}
		if isHeartbeat := reflect.ValueOf(&message).Elem().IsZero(); !isHeartbeat {
			if err := f.onMessage(message); err != nil {
				return err
			}
		}
		onAnswer()
	}
}
