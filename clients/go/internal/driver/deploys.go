//go:build linux

package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave"
)

var (
	preparingService atomic.Pointer[conclave.Service]
	routersMu        sync.Mutex
	routers          = map[string]*conclave.Router{}
)

func exists(ctx context.Context, key string) bool {
	found, _ := client.Get(ctx, key)
	return found != nil
}

// passesGate reports false if ctx ends before the key exists.
func passesGate(ctx context.Context, key string) bool {
	for key != "" && !exists(ctx, key) {
		if endsWithin(ctx, 20*time.Millisecond) || isEnding.Load() {
			return false
		}
	}
	return true
}

func servePrepared(_ context.Context, c command) error {
	prepare := func(ctx context.Context, offer conclave.Offer) (any, error) {
		tell("preparing", offer.Key, nil)
		if !passesGate(ctx, c.Gate) {
			tell("cancelled", offer.Key, nil)
			return nil, context.Canceled
		}
		if c.Fails || c.FailsUntil != "" && !exists(ctx, c.FailsUntil) {
			return nil, errors.New("as told")
		}
		tell("prepared", offer.Key, nil)
		return offer.Name, nil
	}
	service := &conclave.Service{Config: config}
	service.Serve(c.Name, func(ctx context.Context, item *conclave.Item) error {
		defer passesGate(context.Background(), c.StopGate)
		return hold(ctx, item.Key, fields{"token": item.Token(), "prepared": item.Prepared}, func() bool { return false })
	}, conclave.ServeOptions{Name: c.Worker, Address: []byte(c.Address), Prepare: prepare,
		Discard: func(name any) { tell("freed", c.Name+"/"+name.(string), nil) }})
	preparingService.Store(service)
	if err := service.Start(); err != nil {
		return err
	}
	<-untilDrain.Done()
	return tellUnless(service.Stop(), "returned", c.Name, nil)
}

func ready(_ context.Context, c command) error {
	tell("ready", c.Name, fields{"is_ready": preparingService.Load().Ready() == nil})
	return nil
}

func routerOf(pool string) *conclave.Router {
	routersMu.Lock()
	defer routersMu.Unlock()
	if routers[pool] == nil {
		routers[pool] = must(client.Route(pool))
	}
	return routers[pool]
}

func route(ctx context.Context, c command) error {
	wait := time.Millisecond
	if c.WaitMs != nil {
		wait *= time.Duration(max(*c.WaitMs, 1))
	}
	ask := func() (conclave.Owner, error) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if c.Shard != nil {
			return routerOf(c.Name).OwnerOfShard(ctx, *c.Shard, c.After)
		}
		return routerOf(c.Name).Owner(ctx, c.Item, c.After)
	}
	owner, err := ask()
	for conclave.Reason(err) == "TIMED_OUT" { // In Go, the context also limits the wait for the router to load.
		owner, err = ask()
	}
	if conclave.Reason(err) == "NO_OWNER" {
		err = nil
	}
	return tellUnless(err, "owner", c.Name, fields{"worker": owner.Worker, "address": string(owner.Address), "token": owner.Token})
}
