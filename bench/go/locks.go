//go:build unix

package main

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"conclave.example/conclave"
)

// measureLocks runs each holder's pair of lock and release in a loop.
func measureLocks(pairFor func(name string) func()) {
	var isOver atomic.Bool
	var running sync.WaitGroup
	for holder := range *holders {
		pair := pairFor(fmt.Sprint("bench/", *library, "/", holder%*locks))
		running.Go(func() {
			for ; !isOver.Load(); operations.Add(1) {
				pair()
			}
		})
	}
	measure()
	isOver.Store(true)
	running.Wait()
}

func locksOfConclave() {
	all := make([]*conclave.Client, max(*clients, 1))
	for i := range all {
		all[i] = connect()
		defer all[i].Close()
	}
	holder := 0
	measureLocks(func(name string) func() {
		client := all[holder%len(all)]
		holder++
		return func() { must(0, must(client.Lock(ctx, name)).Unlock()) }
	})
}

func locksOfEtcd() {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ",")}))
	defer client.Close()
	var sessions []*concurrency.Session
	measureLocks(func(name string) func() {
		// Mutexes of one session do not exclude each other.
		sessions = append(sessions, must(concurrency.NewSession(client)))
		mutex := concurrency.NewMutex(sessions[len(sessions)-1], name)
		return func() {
			must(0, mutex.Lock(ctx))
			must(0, mutex.Unlock(ctx))
		}
	})
	for _, session := range sessions {
		must(0, session.Close())
	}
}
