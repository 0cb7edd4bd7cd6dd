package conclave

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

const defaultCapacity = 100

// ServeOptions describes a worker of a pool.
type ServeOptions struct {
	Name     string // The default is the host, the process id and random letters.
	Address  []byte // what routers see of this worker
	Capacity int    // the most items that it takes, up to 4,000; 100 by default
	Weight   int    // its relative share of the items, up to 1,000; 1 by default
	RideOut  bool   // see [RideOut]
	// Prepare loads an item while its previous owner still serves it, and its value becomes [Item.Prepared]. For an item
	// that comes without an offer, it runs just before the function. Its context ends when the item will not come after
	// all, and when it returns. If it fails, the item stays with its owner or is given back.
	Prepare func(context.Context, Offer) (any, error)
	// Discard frees a value of Prepare that no function has got. It is optional.
	Discard func(prepared any)
}

// An Item of a pool belongs to one worker at a time.
type Item struct {
	*Grant
	Key   string // POOL/NAME
	Value []byte // as it was when the item was assigned
	// NewValues has the newest value whenever the key has been written again. It is never closed.
	NewValues <-chan []byte
	// Prepared is what [ServeOptions.Prepare] has returned. The previous owner may have written since. The function must free it.
	Prepared any
}

// Serve calls the function on a new goroutine for each item that the cluster assigns to this worker. Its context ends
// when the item is wanted elsewhere, and before anyone else can have it. The item is given back only when the function has
// returned or panicked.
//
// Serve goes on through outages, and returns when all its functions have: with the error of ctx, with a refusal such as
// NO_POOL, or with nil after [Client.Drain] or [Client.Close].
func (c *Client) Serve(ctx context.Context, pool string, function func(context.Context, *Item) error, options ServeOptions) error {
	return c.serve(ctx, pool, function, options, &poolHealth{pool: pool})
}

func (c *Client) serve(ctx context.Context, pool string, function func(context.Context, *Item) error, options ServeOptions,
	health *poolHealth) error {
	if options.Discard != nil && options.Prepare == nil {
		return invalid("Discard frees the values of Prepare, which is not set")
	}
	name, capacity, weight := cmp.Or(options.Name, nameOfThisProcess()), cmp.Or(options.Capacity, defaultCapacity), cmp.Or(options.Weight, 1)
	if err := firstError(checkNames(pool, name), checkRange("Capacity", capacity, 1, limits.ItemsPerWorkerMax),
		checkRange("Weight", weight, 1, limits.WeightMax)); err != nil {
		return err
	}
	room := uint32(capacity)
	p := &poolRole{function: function, pool: pool, name: name, options: options, health: health,
		serve: wire.Serve{Pool: pool, Worker: name, Address: bytes.Clone(options.Address), Capacity: &room, Weight: uint32(weight),
			Prepares: options.Prepare != nil}}
	p.worker = c.newWorker(p, "serve", pool, options.RideOut)
	if options.Prepare != nil {
		p.worker.afterItems = p.onOffers
	}
	return p.worker.run(ctx, capacity)
}

type poolRole struct {
	worker     *worker
	function   func(context.Context, *Item) error
	pool, name string
	serve      wire.Serve
	options    ServeOptions
	health     *poolHealth
	hasServed  bool
	claim      *core.Operation
}

func (p *poolRole) register(ctx context.Context, s *session) error {
	// After the first time, a successor may have taken the name, and must not be evicted.
	serve := p.serve
	serve.IfFree = p.hasServed
	claim, result := s.claim(core.Claim{Kind: "serve", Body: &serve, MayWait: p.hasServed,
		Name: core.Name{Name: p.pool + core.WorkersSuffix, Member: p.name}, Deadline: clock.Never})
	p.claim = claim
	ended, ok := s.receive(ctx, result, clock.Never)
	switch {
	case !ok:
		return nil
	case ended.Reason == "NO_POOL":
		return newError(ErrRejected, "NO_POOL", "the pool %q does not exist or is being deleted; CreatePool or `conclave pool create` makes one", p.pool)
	case ended.Outcome != core.Done:
		return s.errorOf(ended)
	}
	p.hasServed = true
	s.client.onRegistered("pool", p.pool)
	p.worker.retries.onSuccess()
	if s.waitUntil(ctx, func() bool { return claim.Stage != core.Held }) {
		p.worker.retries.logger.Warn("Conclave: the pool has lost this worker, which serves again once the name is free", "worker", p.name)
	}
	return nil
}

// keepMs is zero for a name that was made up, under which no successor would ever come.
func (p *poolRole) keepMs() int64 {
	if p.options.Name == "" {
		return 0
	}
	return p.worker.client.keepMs()
}

func (p *poolRole) unregister(s *shift) {
	if p.keepMs() == 0 {
		// The cluster then recalls each item for its next owner.
		serve := p.serve
		serve.Capacity, serve.Update = new(uint32), true
		if _, err := s.perform(context.Background(), "serve", &serve); err != nil {
			p.worker.stop()
		}
		return
	}
	// The items are given back only after this, because the cluster would otherwise assign them to this worker again.
	s.receive(context.Background(), s.withdraw(p.claim), s.cluster.Timeout)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.jobs {
		j.callOff((*Grant).stop, "WANTED", "the worker is restarting")
	}
}

// valuesOf returns the channel of an item's new values, which a task does without. It needs the session's mutex.
func valuesOf(j *job) chan []byte {
	if j.newValues == nil {
		j.newValues = make(chan []byte, 1)
	}
	return j.newValues
}

func (p *poolRole) callOf(j *job, value []byte) func() error {
	item := &Item{Grant: j.grant, Key: j.key(), Value: bytes.Clone(value), NewValues: valuesOf(j)}
	return func() error {
		if p.options.Prepare != nil {
			if err := p.awaitPrepared(j, item); err != nil {
				return err
			}
		}
		defer time.AfterFunc(itemLastsAfter, p.health.onLasted).Stop()
		return p.function(item.Context(), item)
	}
}

func (p *poolRole) report(j *job, result outcome) (string, any) {
	j.preparation.settle(false)
	if !result.wasInterrupted {
		p.health.onFailed(j.Name, result.failure)
	}
	switch logger := p.worker.retries.logger; {
	case result.wasInterrupted:
	case result.failure != nil:
		logger.Error("Conclave: the work on an item has failed", "key", j.key(), "error", result.failure)
	default:
		logger.Warn("Conclave: a function returned while it still owned its item, so the item is given back", "key", j.key())
	}
	kind, body := j.giveBack()
	body.KeepMs = uint32(p.keepMs())
	if result.failure != nil && !result.wasInterrupted {
		body.Error = errorOf(result.failure)
	}
	return kind, body
}

func (p *poolRole) onListed(j *job, item wire.OwnedItem) {
	if item.Revision > j.item.Revision {
		j.item = item
		j.shift.cluster.Go(func() { p.passOn(j, item) })
	}
}

// passOn delivers a new value, unless a newer one comes first.
func (p *poolRole) passOn(j *job, item wire.OwnedItem) {
	for s := j.shift; ; {
		value, ok := p.worker.valueOf(p.worker.working, j.key(), item)
		s.mu.Lock()
		isWanted := j.item.Revision == item.Revision && s.jobs[j.Assignment] == j && !j.isCalledOff
		if ok && isWanted {
			replace(valuesOf(j), bytes.Clone(value))
		}
		s.mu.Unlock()
		if ok || !isWanted || !transport.Sleep(p.worker.working, core.RetryDelay) {
			return
		}
	}
}
