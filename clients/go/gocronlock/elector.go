package gocronlock

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/go-co-op/gocron/v2"

	"conclave.example/conclave"
)

// An Elector lets only the leader among the processes start jobs.
type Elector struct {
	state  atomic.Pointer[state]
	resign context.CancelFunc
	ended  chan struct{}
}

type state struct {
	term    *conclave.Held
	absence error // why there is no term

	mu   sync.Mutex // keeps a new run apart from the end of the term
	runs sync.WaitGroup
}

var _ gocron.Elector = (*Elector)(nil)

var errNotLeader = &conclave.Error{Kind: conclave.ErrNotAcquired, Reason: "NOT_LEADER", Message: "this process is not the leader"}

// NewElector campaigns in the background until it or the client is closed.
func NewElector(client *conclave.Client, election string, options conclave.ElectOptions) *Elector {
	ctx, cancel := context.WithCancel(context.Background())
	e := &Elector{resign: cancel, ended: make(chan struct{})}
	e.state.Store(&state{absence: errNotLeader})
	go func() {
		defer close(e.ended)
		if err := client.Elect(ctx, election, e.lead, options); err != nil {
			e.state.Store(&state{absence: err})
		}
	}()
	return e
}

func (e *Elector) lead(ctx context.Context, term *conclave.Held) error {
	leading := &state{term: term}
	e.state.Store(leading)
	<-ctx.Done()
	e.state.Store(&state{absence: errNotLeader})
	leading.mu.Lock()
	defer leading.mu.Unlock()
	leading.runs.Wait()
	return nil
}

// IsLeader makes no call. If the cluster has refused the campaign, it returns that error.
func (e *Elector) IsLeader(context.Context) error { return e.state.Load().check() }

func (s *state) check() error {
	if s.term == nil {
		return s.absence
	}
	return s.term.Err()
}

// Run is for the function of a job. It calls work with the term, and with a context that also ends before another process
// can lead. The term is not handed over until work has returned.
func (e *Elector) Run(ctx context.Context, work func(context.Context, *conclave.Held) error) error {
	current := e.state.Load()
	if err := current.beginRun(); err != nil {
		return err
	}
	defer current.runs.Done()
	return runUnder(ctx, current.term, work)
}

func (s *state) beginRun() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.check()
	if err == nil {
		s.runs.Add(1)
	}
	return err
}

// Close stops the work in [Elector.Run], waits for it, and resigns.
func (e *Elector) Close() {
	e.resign()
	<-e.ended
}
