// Package gocronlock has gocron's distributed Locker and Elector on Conclave.
//
// Their interfaces have no place for a fencing token, and cannot stop a job. A job gets both by doing its work in
// [Locker.Run] or [Elector.Run].
package gocronlock

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"conclave.example/conclave"
)

// These bound the time that Lock may take. A working cluster needs less than the first. The second covers a change of its
// leader, and is less than an outage needs to take a lock from a holder with the default TTL.
const (
	timeoutMin = time.Second
	timeoutMax = 3 * time.Second
)

// A Locker lets one process at a time run each job, however long the run takes.
type Locker struct {
	client  *conclave.Client
	prefix  string
	atLeast time.Duration
	running sync.Map // *conclave.Held by the job's name
}

var _ gocron.Locker = (*Locker)(nil)

// NewLocker returns a locker whose locks are named by the prefix and the job's name.
//
// A lock is kept for atLeast, unless its process ends or loses the cluster. Otherwise a process that comes late would
// repeat a short run. Choose two seconds or more, at least twice what the clocks differ, and less than the time between two
// runs. Zero only keeps runs from overlapping.
func NewLocker(client *conclave.Client, prefix string, atLeast time.Duration) *Locker {
	return &Locker{client: client, prefix: prefix, atLeast: atLeast}
}

// Lock does not wait for another holder. After an error gocron skips the run.
//
// Unless atLeast is zero, the cluster has half of it to answer, but from one to three seconds. A lock that comes later may
// be free only because another process has already done this run.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	held, err := l.lockInTime(ctx, l.prefix+job)
	if err != nil {
		return nil, err
	}
	l.running.Store(job, held)
	return &lock{locker: l, job: job, held: held, keepUntil: time.Now().Add(l.atLeast)}, nil
}

func (l *Locker) lockInTime(ctx context.Context, name string) (*conclave.Held, error) {
	if l.atLeast <= 0 {
		return l.client.Lock(ctx, name, conclave.Wait(0))
	}
	timeout := min(max(l.atLeast/2, timeoutMin), timeoutMax)
	tooLate := &conclave.Error{Kind: conclave.ErrNotAcquired, Reason: "TIMED_OUT",
		Message: fmt.Sprintf("the cluster has not answered within %v, so another process may have done this run", timeout)}
	deadline := time.Now().Add(timeout)
	limited, cancel := context.WithDeadlineCause(ctx, deadline, tooLate)
	defer cancel()
	held, err := l.client.Lock(limited, name, conclave.Wait(0))
	// After a pause of the process, the grant can be seen before the deadline's timer fires.
	if err == nil && time.Now().After(deadline) {
		_ = held.Unlock() // It was never used, so a loss does not matter.
		return nil, tooLate
	}
	return held, err
}

// Run is for the function of the named job. It calls work with the job's lock, and with a context that also ends before
// another process can have that lock.
func (l *Locker) Run(ctx context.Context, job string, work func(context.Context, *conclave.Held) error) error {
	held, ok := l.running.Load(job)
	if !ok {
		return &conclave.Error{Kind: conclave.ErrRejected, Reason: "NOT_HELD", Message: "no job named " + job + " runs under this locker"}
	}
	return runUnder(ctx, held.(*conclave.Held), work)
}

func runUnder(ctx context.Context, held *conclave.Held, work func(context.Context, *conclave.Held) error) error {
	if err := held.Err(); err != nil {
		return err
	}
	both, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(held.Context(), func() { cancel(held.Err()) })()
	return work(checkedContext{both, held, cancel}, held)
}

// checkedContext asks the lock in Err, as the lock's own context does, because no timer may have fired yet after a pause.
type checkedContext struct {
	context.Context
	held   *conclave.Held
	cancel context.CancelCauseFunc
}

func (c checkedContext) Err() error {
	// The library can call this under its own mutex, but only for a context that has ended.
	if c.Context.Err() == nil {
		if err := c.held.Err(); err != nil {
			c.cancel(err)
		}
	}
	return c.Context.Err()
}

type lock struct {
	locker    *Locker
	job       string
	held      *conclave.Held
	keepUntil time.Time
}

func (l *lock) Unlock(context.Context) error {
	l.locker.running.CompareAndDelete(l.job, l.held)
	if time.Until(l.keepUntil) <= 0 {
		return l.held.Unlock()
	}
	loss := l.held.Err()
	keeping, cancel := context.WithDeadline(l.held.Context(), l.keepUntil)
	context.AfterFunc(keeping, func() {
		cancel()
		_ = l.held.Unlock() // The job has ended, so a loss does not matter any more.
	})
	return loss
}
