package conclave_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"conclave.example/conclave"
	"conclave.example/conclave/conclavetest"
)

func revoke(held *conclave.Held) {
	operate("lock/force_release", `{"name":%q,"token":%d,"reason":"a test","now":true}`, held.Name(), held.Token())
}

func TestWhatWithLockReturnsAfterALoss(t *testing.T) {
	client, own := connect(t), errors.New("its own")
	returning := func(result func(context.Context) error) error {
		return client.WithLock(ctx, nameOf(t), func(ctx context.Context, held *conclave.Held) error {
			derived, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			revoke(held)
			<-derived.Done()
			fails(t, context.Cause(derived), "FORCED", conclave.ErrLost)
			equal(t, held.Remaining(), 0)
			return result(derived)
		})
	}
	fails(t, returning(func(context.Context) error { return nil }), "FORCED", conclave.ErrLost)
	fails(t, returning(context.Context.Err), "FORCED", conclave.ErrLost, context.Canceled)
	equal(t, returning(func(context.Context) error { return own }), own)
}

func TestTheCallersContextEndsTheWorkButLosesNothing(t *testing.T) {
	outer, cancel := context.WithCancel(ctx)
	equal(t, connect(t).WithLock(outer, nameOf(t), func(ctx context.Context, held *conclave.Held) error {
		cancel()
		fails(t, errorOf(held.Put(ctx, "saved", nil)), "CANCELLED", conclave.ErrNotApplied, context.Canceled)
		must(held.Put(context.WithoutCancel(ctx), "saved", nil))
		return ctx.Err()
	}), context.Canceled)
}

func TestAWaitThatEndsLeavesNoClaim(t *testing.T) {
	client, other := connect(t), connect(t)
	waiting, cancel := context.WithCancel(ctx)
	held := must(client.Lock(waiting, nameOf(t)))
	hasWaiter := func() bool { return strings.Contains(operate("lock/describe", `{"name":%q}`, nameOf(t)), "waiters") }
	waits := []<-chan error{background(func() error { return errorOf(client.Lock(waiting, nameOf(t))) }),
		background(func() error { return errorOf(other.Lock(waiting, nameOf(t))) })}
	eventually(t, "a waiter", hasWaiter)
	cancel()
	for _, wait := range waits {
		fails(t, <-wait, "CANCELLED", conclave.ErrNotAcquired, conclave.ErrNotApplied, context.Canceled)
	}
	eventually(t, "no waiter", func() bool { return !hasWaiter() })
	limited, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	fails(t, errorOf(other.Lock(limited, nameOf(t))), "TIMED_OUT", conclave.ErrNotAcquired, context.DeadlineExceeded)
	fails(t, errorOf(client.Lock(held.Context(), nameOf(t))), "ALREADY_HELD", conclave.ErrRejected)
	equal(t, held.Unlock(), nil)
	equal(t, held.Unlock(), nil)
	fails(t, held.Err(), "RELEASED", conclave.ErrLost)
	fails(t, errorOf(held.Put(ctx, "late", nil)), "RELEASED", conclave.ErrLost)
}

func TestTheShortestWaitGetsAFreeLock(t *testing.T) {
	client := connect(t)
	var held *conclave.Held
	eventually(t, "the lock", func() bool {
		held, _ = client.Lock(ctx, nameOf(t), conclave.Wait(1))
		return held != nil
	})
	other := connect(t)
	eventually(t, "a timeout", func() bool {
		return conclave.Reason(errorOf(other.Lock(ctx, nameOf(t), conclave.Wait(1)))) == "TIMED_OUT"
	})
	equal(t, held.Unlock(), nil)
}

func TestAPanicReleasesTheLock(t *testing.T) {
	client := connect(t)
	defer func() {
		equal(t, recover(), "on purpose")
		equal(t, must(client.Lock(ctx, nameOf(t))).Unlock(), nil)
	}()
	client.WithLock(ctx, nameOf(t), func(context.Context, *conclave.Held) error { panic("on purpose") })
}

func TestCloseKeepsALockUntilItsWorkHasEnded(t *testing.T) {
	client, other := connect(t), connect(t)
	held := must(client.Lock(ctx, nameOf(t)))
	waiter := background(func() error { return errorOf(client.Lock(ctx, nameOf(t))) })
	closed := background(client.Close)
	<-held.Context().Done()
	fails(t, held.Err(), "CLIENT_CLOSED", conclave.ErrLost)
	fails(t, <-waiter, "CLIENT_CLOSED", conclave.ErrRejected)
	fails(t, errorOf(other.Lock(ctx, nameOf(t), conclave.Wait(0))), "WOULD_BLOCK", conclave.ErrNotAcquired)
	must(held.Put(ctx, "state", nil))
	equal(t, held.Unlock(), nil)
	equal(t, <-closed, nil)
	fails(t, errorOf(client.Get(ctx, "state")), "CLIENT_CLOSED", conclave.ErrRejected)
}

func TestCloseEndsAWaitAtTheServer(t *testing.T) {
	client, other := connect(t), connect(t)
	held := must(other.Lock(ctx, nameOf(t)))
	hasWaiter := func() bool { return strings.Contains(operate("lock/describe", `{"name":%q}`, nameOf(t)), "waiters") }
	waiter := background(func() error { return errorOf(client.Lock(ctx, nameOf(t))) })
	eventually(t, "a waiter", hasWaiter)
	equal(t, client.Close(), nil)
	fails(t, <-waiter, "CLIENT_CLOSED", conclave.ErrRejected)
	eventually(t, "no waiter", func() bool { return !hasWaiter() })
	equal(t, held.Unlock(), nil)
}

func TestAnOutageStopsWorkUnlessItRidesOut(t *testing.T) {
	t.Parallel()
	own := conclavetest.Start(t)
	config := own.Config()
	config.TTL = 3 * time.Second
	client := connectWith(t, config)
	plain, riding := must(client.Lock(ctx, "plain")), must(client.Lock(ctx, "riding", conclave.RideOut()))
	own.Stop()
	<-plain.Context().Done()
	fails(t, plain.Unlock(), "IN_JEOPARDY", conclave.ErrLost)
	limited, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	eventually(t, "doubt", func() bool { return riding.Remaining() == 0 })
	fails(t, riding.WaitSafe(limited), "TIMED_OUT", conclave.ErrNotApplied)
	equal(t, riding.Context().Err(), nil)
	equal(t, riding.Unlock(), nil)
}

func TestElectEndsWithItsContext(t *testing.T) {
	client := connect(t)
	electing, cancel := context.WithCancel(ctx)
	terms := 0
	equal(t, client.Elect(electing, nameOf(t), func(ctx context.Context, _ *conclave.Held) error {
		if terms++; terms == 2 {
			cancel()
		}
		return ctx.Err()
	}, conclave.ElectOptions{}), context.Canceled)
	equal(t, terms, 2)
	eventually(t, "no leader", func() bool { return must(client.Leader(ctx, nameOf(t))) == nil })
}

func TestAClientKnowsWhetherItIsTheLeader(t *testing.T) {
	client, other := connect(t), connect(t)
	term, unrelated := must(client.Campaign(ctx, nameOf(t), conclave.ElectOptions{})), must(other.Lock(ctx, nameOf(t)+".lock"))
	equal(t, must(client.Leader(ctx, nameOf(t))).IsThisClient, true)
	equal(t, must(other.Leader(ctx, nameOf(t))).IsThisClient, false)
	equal(t, []error{term.Unlock(), unrelated.Unlock()}, []error{nil, nil})
}

func TestOncePerCountsOnlyASuccess(t *testing.T) {
	client, failure := connect(t), errors.New("on purpose")
	try := func(function func(*conclave.Held) error) (bool, error) {
		return client.OncePer(ctx, nameOf(t), 366*24*time.Hour, func(_ context.Context, held *conclave.Held) error { return function(held) })
	}
	equal(t, errorOf(try(func(*conclave.Held) error { return failure })), failure)
	fails(t, errorOf(try(func(held *conclave.Held) error { revoke(held); <-held.Context().Done(); return nil })), "FORCED", conclave.ErrLost)
	equal(t, must(try(func(*conclave.Held) error { return nil })), true)
	equal(t, must(try(func(*conclave.Held) error { return failure })), false)
	must(client.Put(ctx, nameOf(t)+".once/last", []byte("99999999999999")))
	fails(t, errorOf(try(nil)), "FUTURE_RECORD", conclave.ErrRejected)
}
