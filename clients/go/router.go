package conclave

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
)

// A router waits this long for an owner if the context has no deadline.
const defaultOwnerWait = 5 * time.Second

// Owner is the worker that has an item.
type Owner struct {
	Worker  string
	Address []byte // its [ServeOptions.Address]
	Token   int64  // its fencing token for the item

	_ struct{}
}

// A Router knows the owners of a pool's items, and answers from memory. It can lag behind the cluster, so a worker must
// refuse requests for items that it does not have. It is safe for concurrent use.
type Router struct {
	pool      string
	following context.Context // Its cause is the error of all further calls.
	stop      context.CancelCauseFunc

	mu              sync.Mutex
	owners, workers map[string]groupMember // by item and by name; nil until they are loaded
	changed         chan struct{}          // or nil if nobody waits
}

// Route returns a router for the pool, which stays current through outages until it or the client is closed.
func (c *Client) Route(pool string) (*Router, error) {
	if pool == "" {
		return nil, newError(ErrRejected, "INVALID_NAME", "a router needs the name of a pool")
	}
	if err := checkNames(pool); err != nil {
		return nil, err
	}
	if c.closing.Err() != nil {
		return nil, closedError()
	}
	r := &Router{pool: pool}
	r.following, r.stop = context.WithCancelCause(context.Background())
	forget := context.AfterFunc(c.closing, func() { r.stop(closedError()) })
	for group, known := range map[string]*map[string]groupMember{ownedPrefix + pool: &r.owners, pool + core.WorkersSuffix: &r.workers} {
		watch := &groupWatch{cluster: c.cluster, group: group, onChange: func(parts []groupChange) { r.apply(known, parts) }}
		c.cluster.Go(func() {
			defer forget()
			r.stop(follow(transport.WithClusterPin(r.following), c, watch))
		})
	}
	return r, nil
}

// Close ends the router's watches. Its calls then fail with CLIENT_CLOSED.
func (r *Router) Close() { r.stop(newError(ErrRejected, "CLIENT_CLOSED", "the router is closed")) }

// Owner returns the item's owner, once it has one whose token is above after. Pass zero for any owner, or the token of
// one that has refused a request.
//
// It waits until ctx ends, or for five seconds if that has no deadline, and then fails with NO_OWNER. The reason is
// TIMED_OUT or CANCELLED instead if the router has not yet loaded the pool. If the cluster has refused the router, each
// call returns that refusal.
func (r *Router) Owner(ctx context.Context, item string, after int64) (Owner, error) {
	return r.await(ctx, []string{item}, after)
}

// OwnerOfShard is like [Router.Owner] for the shard with this number, whatever leading zeros its name has.
func (r *Router) OwnerOfShard(ctx context.Context, shard int, after int64) (Owner, error) {
	if err := checkRange("the shard", shard, 0, limits.ShardsMax-1); err != nil {
		return Owner{}, err
	}
	var names []string
	for name, width := strconv.Itoa(shard), len(strconv.Itoa(limits.ShardsMax-1)); len(name) <= width; name = "0" + name {
		names = append(names, name)
	}
	return r.await(ctx, names, after)
}

func (r *Router) await(ctx context.Context, names []string, after int64) (Owner, error) {
	for r.following.Err() == nil {
		owner, isLoaded, changed := r.find(names, after)
		switch {
		case changed == nil:
			return owner, nil
		case ctx.Err() != nil && !isLoaded:
			err := interruption(ctx, ErrNotApplied)
			err.Message = "the router has not yet loaded " + subject("pool", r.pool) + ": " + err.Message
			return Owner{}, err
		case ctx.Err() != nil:
			err := newError(ErrNotApplied, "NO_OWNER", "%q has no owner with a token above %d", r.pool+"/"+names[0], after)
			err.cause = ctx.Err()
			return Owner{}, err
		}
		if _, hasDeadline := ctx.Deadline(); !hasDeadline {
			bounded, cancel := context.WithTimeout(ctx, defaultOwnerWait)
			defer cancel()
			return r.await(bounded, names, after)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-r.following.Done():
		}
	}
	return Owner{}, context.Cause(r.following)
}

// find returns either an owner or a channel that is closed at the next change.
func (r *Router) find(names []string, after int64) (owner Owner, isLoaded bool, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		owned, isOwned := r.owners[name]
		workerName, _, _ := strings.Cut(string(owned.Value), " ")
		// Another process may have taken over the name, and would be sent requests for items that it does not have.
		if worker, ok := r.workers[workerName]; isOwned && ok && worker.Session == owned.Session && int64(owned.Since) > after {
			return Owner{Worker: workerName, Address: bytes.Clone(worker.Value), Token: int64(owned.Since)}, true, nil
		}
	}
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return Owner{}, r.owners != nil && r.workers != nil, r.changed
}

func (r *Router) apply(known *map[string]groupMember, parts []groupChange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*known = applyChange(*known, parts)
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}
