package conclave

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/transport"
)

const (
	// A leader that has failed campaigns again after a pause, which doubles while it keeps failing.
	leaderPauseMin = time.Second
	leaderPauseMax = 10 * time.Second
	// The process may end right after a stop, so the log gets this long for its last lines.
	lastLinesTimeout = 200 * time.Millisecond
)

var errLeaderFailed = errors.New("the leader has failed")

// A step is a declaration, or a long call of the client. Its error ends the service.
type step func(*serviceRun) error

func subject(kind, name string) string { return fmt.Sprintf("the %s %q", kind, name) }

// A serviceRun lasts from a start of a service to its stop.
type serviceRun struct {
	client      *Client
	around      func(context.Context, Job, func(context.Context) error) error
	values      context.Context // never ends
	active      context.Context // ends when the stop begins
	requestStop context.CancelFunc
	ended       chan struct{}
	steps       sync.WaitGroup
	running     sync.Map // the source of each *Job whose function has not returned
	failure     atomic.Pointer[error]
}

func (r *serviceRun) isRunning() bool {
	if r == nil {
		return false
	}
	select {
	case <-r.ended:
		return false
	default:
		return true
	}
}

func (r *serviceRun) err() error {
	if failure := r.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

func (r *serviceRun) fail(err error) {
	r.failure.CompareAndSwap(nil, &err)
	r.client.cluster.Logger.Error("Conclave: the service ends", "error", err)
	r.requestStop()
}

// launch takes those steps that are not nil, one after another.
func (r *serviceRun) launch(subject string, steps ...step) {
	r.steps.Add(1)
	go func() {
		defer r.steps.Done()
		for _, step := range steps {
			if step == nil || r.active.Err() != nil {
				continue
			}
			if err := step(r); err != nil && r.active.Err() == nil {
				r.fail(fmt.Errorf("cannot go on with %s: %w", subject, err))
			}
		}
	}()
}

func (r *serviceRun) call(ctx context.Context, job Job, function func(context.Context) error) error {
	r.running.Store(&job, job.Source)
	defer r.running.Delete(&job)
	if r.around == nil {
		return function(ctx)
	}
	return r.around(ctx, job, function)
}

func (r *serviceRun) lead(election string, function func(context.Context, *Held) error, options ElectOptions) error {
	var pause time.Duration
	lead := func(ctx context.Context, term *Held) error {
		begunAt := clock.Now()
		err := <-contain(func() error { return function(ctx, term) })
		if err == nil || term.explains(err) || r.active.Err() != nil && errors.Is(err, r.active.Err()) {
			pause = 0
			return nil
		}
		if clock.Now()-begunAt > leaderPauseMax {
			pause = 0
		}
		pause = min(max(2*pause, leaderPauseMin), leaderPauseMax)
		r.client.cluster.Logger.Error("Conclave: a leader has failed, so it resigns and campaigns again", "name", election, "error", err)
		return errLeaderFailed
	}
	for {
		if err := r.client.Elect(r.active, election, lead, options); err != errLeaderFailed || !transport.Sleep(r.active, pause) {
			return err
		}
	}
}

func (r *serviceRun) supervise(grace, keep time.Duration) {
	defer close(r.ended)
	defer r.client.log.Flush(lastLinesTimeout)
	<-r.active.Done()
	overdue, drained := time.After(grace), make(chan struct{})
	_ = r.client.DrainForRestart(keep) // The start has checked its range.
	go func() {
		r.steps.Wait()
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(grace - grace/5):
	}
	go r.client.Close()
	select {
	case <-r.client.closed:
	case <-overdue:
		r.reportLateWork(grace)
	}
}

// reportLateWork says nothing if only the cluster is late, because the sessions then expire.
func (r *serviceRun) reportLateWork(grace time.Duration) {
	var late []string
	for _, source := range r.running.Range {
		late = append(late, source.(string))
	}
	if slices.Sort(late); len(late) > 0 {
		r.fail(newError(ErrUnknown, "STILL_WORKING", "the grace of %v is over, and the work on %q has not ended. "+
			"What it holds is released when it ends, or expires after the process", grace, slices.Compact(late)))
	}
}
