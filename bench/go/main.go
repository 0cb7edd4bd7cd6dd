//go:build unix

// This compares the Go client with etcd's concurrency.Mutex on the same servers, and measures an idle client.
//
//	conclave dev --free-ports -- go run -C bench/go .
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"conclave.example/conclave"
)

var (
	rounds    = flag.Int("rounds", 7, "rounds for each library and load")
	roundTime = flag.Duration("round", time.Second, "the length of a round")
	idleTime  = flag.Duration("idle", 30*time.Second, "how long to measure the idle client")
	ctx       = context.Background()
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// A side has a function for each holder, which locks and releases once.
type side struct {
	pairs       []func()
	rates, cpus []float64
}

func (s *side) runRound() float64 {
	var count atomic.Int64
	var holders sync.WaitGroup
	start, cpuBefore := time.Now(), cpuTime()
	for _, pair := range s.pairs {
		holders.Go(func() {
			for ; time.Since(start) < *roundTime; count.Add(1) {
				pair()
			}
		})
	}
	holders.Wait()
	s.rates = append(s.rates, float64(count.Load())/time.Since(start).Seconds())
	s.cpus = append(s.cpus, float64((cpuTime()-cpuBefore).Microseconds())/float64(count.Load()))
	return s.rates[len(s.rates)-1]
}

func compare(client *conclave.Client, etcd *clientv3.Client, holders, locks int) {
	var ours, theirs side
	for holder := range holders {
		name := fmt.Sprint(holder % locks)
		ours.pairs = append(ours.pairs, func() { must(0, must(client.Lock(ctx, "bench/ours/"+name)).Unlock()) })
		// Mutexes of one session do not exclude each other.
		session := must(concurrency.NewSession(etcd))
		defer session.Close()
		mutex := concurrency.NewMutex(session, "bench/theirs/"+name)
		theirs.pairs = append(theirs.pairs, func() {
			must(0, mutex.Lock(ctx))
			must(0, mutex.Unlock(ctx))
		})
	}
	ours.pairs[0]()
	theirs.pairs[0]()
	var ratios []float64
	for range *rounds {
		ratios = append(ratios, ours.runRound()/theirs.runRound())
	}
	fmt.Printf("%d holders, %d locks: %.0f against %.0f pairs/s, ratio %.2f (%.2f to %.2f); %.0f against %.0f µs of the client's CPU a pair\n",
		holders, locks, median(ours.rates), median(theirs.rates), median(ratios), slices.Min(ratios), slices.Max(ratios),
		median(ours.cpus), median(theirs.cpus))
}

func main() {
	flag.Parse()
	// Both talk to the same server, because a follower is slower than the leader.
	endpoints := strings.Split(os.Getenv("CONCLAVE_ENDPOINTS"), ",")[:1]
	client := must(conclave.Connect(conclave.Config{Endpoints: endpoints}))
	defer client.Close()

	held := must(client.Lock(ctx, "bench/idle"))
	before := cpuTime()
	time.Sleep(*idleTime)
	fmt.Printf("idle with a lock: %.3f %% of a core\n", 100*(cpuTime()-before).Seconds()/idleTime.Seconds())
	must(0, held.Unlock())

	etcd := must(clientv3.New(clientv3.Config{Endpoints: endpoints}))
	defer etcd.Close()
	compare(client, etcd, 1, 1)
	compare(client, etcd, 64, 1)
	compare(client, etcd, 64, 64)
}
