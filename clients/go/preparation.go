package conclave

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"conclave.example/conclave/internal/wire"
)

// An Offer is an item to prepare. Another worker may still own it and write to it, so an offer has no token and guards nothing.
type Offer struct {
	Name  string
	Key   string // POOL/NAME
	Value []byte

	_ struct{}
}

// A preparation is one call of [ServeOptions.Prepare]. Its value goes either to a handler or to Discard.
type preparation struct {
	cancel  context.CancelFunc
	done    chan struct{} // closed when value and failure are set
	value   any
	failure error
	once    sync.Once
	isUsed  chan bool
}

// settle decides who gets the value. Only the first call counts, and a nil preparation has nothing to decide.
func (p *preparation) settle(isUsed bool) {
	if p != nil {
		p.cancel()
		p.once.Do(func() { p.isUsed <- isUsed })
	}
}

func (p *preparation) hasEnded() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *preparation) hasFailed() bool { return p.hasEnded() && p.failure != nil }

// startPreparing calls onEnded before anybody else can see the result. The caller must settle the preparation.
func (p *poolRole) startPreparing(item wire.OwnedItem, onEnded func(failure error)) *preparation {
	w, key := p.worker, p.pool+"/"+item.Item
	ctx, cancel := context.WithCancel(w.working)
	made := &preparation{cancel: cancel, done: make(chan struct{}), isUsed: make(chan bool, 1)}
	w.goAndAwait(func() {
		made.failure = <-contain(func() (err error) {
			value, ok := w.valueOf(ctx, key, item)
			if !ok {
				return errors.New("the item's value cannot be read")
			}
			made.value, err = p.options.Prepare(ctx, Offer{Name: item.Item, Key: key, Value: bytes.Clone(value)})
			return err
		})
		cancel()
		onEnded(made.failure)
		close(made.done)
		if <-made.isUsed || made.failure != nil || p.options.Discard == nil {
			return
		}
		if err := <-contain(func() error { p.options.Discard(made.value); return nil }); err != nil {
			w.retries.logger.Error("Conclave: discarding a prepared item has failed", "key", key, "error", err)
		}
	})
	return made
}

// awaitPrepared sets the item's value from the preparation of its offer, or else from a new one.
func (p *poolRole) awaitPrepared(j *job, item *Item) error {
	if j.preparation == nil {
		j.preparation = p.startPreparing(wire.OwnedItem{Item: j.Name, Value: item.Value}, func(error) {})
	}
	if !j.preparation.hasEnded() {
		p.health.addPreparing(1)
		defer p.health.addPreparing(-1)
	}
	select {
	case <-j.preparation.done:
	case <-item.Context().Done():
	}
	if err := item.Err(); err != nil {
		return err
	}
	if j.preparation.failure == nil {
		p.health.onPrepared()
		item.Prepared = j.preparation.value
		j.preparation.settle(true)
	}
	return j.preparation.failure
}
