// Package gocronlock has gocron's distributed Locker and Elector on Conclave.
//
// Their interfaces have no place for a fencing token, and cannot stop a job. A job gets both by doing its work in
// [Locker.Run] or [Elector.Run].
package gocronlock

import (
	"context"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"conclave.example/conclave"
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
// A lock is kept for atLeast, unless its process ends. Otherwise a process whose clock is behind would repeat a short
// run. Choose more than the clocks differ, and less than the time between two runs.
func NewLocker(client *conclave.Client, prefix string, atLeast time.Duration) *Locker {
	return &Locker{client: client, prefix: prefix, atLeast: atLeast}
}

// Lock does not wait for another holder. After an error gocron skips the run.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	held, err := l.client.Lock(ctx, l.prefix+job, conclave.Wait(0))
	if err != nil {
		return nil, err
	}
	l.running.Store(job, held)
	return &lock{locker: l, job: job, held: held, keepUntil: time.Now().Add(l.atLeast)}, nil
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
	return work(both, held)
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
