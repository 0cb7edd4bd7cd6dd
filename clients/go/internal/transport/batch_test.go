package transport

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"conclave.example/conclave/internal/limits"
)

// A crowd makes calls while all connections of the lane are busy, so that they go in one batch.
type crowd struct {
	t       *testing.T
	cluster *Cluster
	server  *Server
	unblock func()

	mu   sync.Mutex
	seen []string // the bodies of the requests
}

type outcome struct {
	answer struct{ Got string }
	err    error
}

// The server echoes the route of a lone call.
func newCrowd(t *testing.T, onBatch http.HandlerFunc) *crowd {
	blocked, release, end := make(chan struct{}), make(chan struct{}), make(chan struct{})
	c := &crowd{t: t, unblock: func() { release <- struct{}{} }}
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		c.mu.Lock()
		c.seen = append(c.seen, string(body))
		c.mu.Unlock()
		switch r.URL.Path {
		case batchPath:
			onBatch(w, r)
			return
		case "/block":
			blocked <- struct{}{}
			select {
			case <-release:
			case <-end:
			}
		}
		fmt.Fprintf(w, `{"got":%q}`, r.URL.Path)
	}))
	t.Cleanup(fake.Close)
	c.cluster = clusterOf(t, fake.Listener.Addr().String())
	t.Cleanup(func() { close(end) })
	c.server = &Server{Endpoint: c.cluster.Endpoints[0], cluster: c.cluster}
	for range limits.LaneConnections {
		go c.cluster.Post(context.Background(), c.server, Call{Path: "/block", Timeout: time.Hour}, &struct{}{})
		<-blocked
	}
	return c
}

func (c *crowd) waiting() int {
	c.server.smallCalls.mu.Lock()
	defer c.server.smallCalls.mu.Unlock()
	return len(c.server.smallCalls.waiting)
}

// add returns once the call waits for a connection.
func (c *crowd) add(ctx context.Context, path string) <-chan outcome {
	result, before := make(chan outcome, 1), c.waiting()
	go func() {
		var o outcome
		o.err = c.cluster.Post(ctx, c.server, Call{Path: path, Body: []byte("{}"), Timeout: time.Hour}, &o.answer)
		result <- o
	}()
	for c.waiting() == before {
		time.Sleep(time.Millisecond)
	}
	return result
}

func (c *crowd) expect(result <-chan outcome, want string) {
	c.t.Helper()
	if got := <-result; got.err != nil || got.answer.Got != want {
		c.t.Errorf("got %+v, want %q", got, want)
	}
}

func TestCallsOfABatchEndEachByItself(t *testing.T) {
	hangUp := make(chan struct{})
	c := newCrowd(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "2 200 {\"got\":\"third\"}\n1 400 {\"code\":3,\"message\":\"no\"}\n0 200 {\"got\":\"cut short\"}")
		w.(http.Flusher).Flush()
		<-hangUp
		panic(http.ErrAbortHandler)
	})
	early, cancelEarly := context.WithCancel(context.Background())
	late, cancelLate := context.WithCancel(context.Background())
	background := context.Background()
	unsent, first, second, third, impatient := c.add(early, "/unsent"), c.add(background, "/a"), c.add(background, "/b"),
		c.add(background, "/c"), c.add(late, "/d")
	if cancelEarly(); MayHaveBeenApplied((<-unsent).err) {
		t.Error("a call that was never sent is in doubt")
	}
	c.unblock()
	c.expect(third, "third")
	if refusal := AsRefusal((<-second).err); refusal == nil || refusal.Reason != "GRPC_3" {
		t.Errorf("got %v", refusal)
	}
	if cancelLate(); !MayHaveBeenApplied((<-impatient).err) || len(first) > 0 {
		t.Error("a caller that gives up must be in doubt, and must leave the others alone")
	}
	if close(hangUp); !MayHaveBeenApplied((<-first).err) {
		t.Error("half an answer was taken for a whole one")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.seen, "/a {}\n/b {}\n/c {}\n/d {}\n") {
		t.Errorf("the server has seen %q", c.seen)
	}
}

func TestWithoutBatchesCallsGoToTheirOwnRoutes(t *testing.T) {
	for _, status := range []int{404, 403} {
		c := newCrowd(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", status) })
		first, second := c.add(context.Background(), "/a"), c.add(context.Background(), "/b")
		c.unblock()
		c.expect(first, "/a")
		c.expect(second, "/b")
		if c.cluster.takesBatches() {
			t.Error("it would try batches again")
		}
	}
}

func TestRenewalsReleasesAndLargeCallsWaitForNoOthers(t *testing.T) {
	c := newCrowd(t, nil)
	for _, call := range []Call{{GoesAlone: true}, {GivesBack: true}, {Body: []byte(strings.Repeat(" ", largeCallBytes+1))}} {
		call.Path, call.Timeout = "/", time.Minute
		if err := c.cluster.Post(context.Background(), c.server, call, &struct{}{}); err != nil {
			t.Error(err)
		}
	}
}
