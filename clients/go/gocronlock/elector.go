package gocronlock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"conclave.example/conclave"
)

const (
	// NewElector waits this long for a cluster that does not answer.
	startTimeout = 5 * time.Second
	// Meanwhile it asks this often who leads.
	startInterval = 50 * time.Millisecond
)

// An Elector lets only the leader among the processes start jobs.
type Elector struct {
	state     atomic.Pointer[state]
	resign    context.CancelFunc
	ended     chan struct{}
	onDecided func() // lets NewElector return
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
//
// It returns once this process or another one leads, and after five seconds at the latest. gocron asks only once about each
// run, so it would otherwise skip the jobs that start with the scheduler.
func NewElector(client *conclave.Client, election string, options conclave.ElectOptions) *Elector {
	ctx, cancel := context.WithCancel(context.Background())
	e := &Elector{resign: cancel, ended: make(chan struct{})}
	e.state.Store(&state{absence: errNotLeader})
	starting, onDecided := context.WithTimeout(ctx, startTimeout)
	e.onDecided = onDecided
	go func() {
		defer close(e.ended)
		defer onDecided()
		if err := client.Elect(ctx, election, e.lead, options); err != nil {
			e.state.Store(&state{absence: err})
		}
	}()
	waitForRival(starting, client, election)
	return e
}

// waitForRival returns when another client leads, or ctx ends.
func waitForRival(ctx context.Context, client *conclave.Client, election string) {
	for ctx.Err() == nil {
		// The campaign meets the same errors, and deals with them.
		if leader, _ := client.Leader(ctx, election); leader != nil && !leader.IsThisClient {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(startInterval):
		}
	}
}

func (e *Elector) lead(ctx context.Context, term *conclave.Held) error {
	leading := &state{term: term}
	e.state.Store(leading)
	e.onDecided()
	<-ctx.Done()
	e.state.Store(&state{absence: errNotLeader})
	leading.mu.Lock()
	defer leading.mu.Unlock()
	leading.runs.Wait()
	return nil
}

// IsLeader makes no call. If the cluster has refused the campaign, it returns that error. For a term that rides out an
// outage, it waits until the term is known to be held or lost, because gocron starts the job as soon as it returns.
func (e *Elector) IsLeader(ctx context.Context) error {
	current := e.state.Load()
	if err := current.check(); err != nil {
		return err
	}
	return current.term.WaitSafe(ctx)
}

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
