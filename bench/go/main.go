//go:build unix

// This puts one load on Conclave's Go client or on a peer's, and prints its rate and the costs of one operation as JSON.
// tools/compare_libraries.py runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"conclave.example/conclave"
)

var (
	load      = flag.String("load", "locks", "locks, tasks, jobs, starts, puts, fill or idle")
	library   = flag.String("library", "conclave", "conclave, etcd for locks, or amqp or nats for tasks")
	endpoints = flag.String("endpoints", os.Getenv("CONCLAVE_ENDPOINTS"), "the servers")
	holders   = flag.Int("holders", 64, "goroutines that take locks")
	locks     = flag.Int("locks", 64, "the locks that they share")
	clients   = flag.Int("clients", 1, "the clients of Conclave that they, or the producers and handlers, share")
	pids      = flag.String("pids", "", "the servers' processes on this Linux machine, whose CPU time is then reported")
	duration  = flag.Duration("for", 3*time.Second, "the length of the measurement, which follows a third as much of warming up")
	profile   = flag.String("profile", "", "a file for a profile of the CPU time")
	traced    = flag.String("trace", "", "a file for an execution trace, which shows each wake-up of a goroutine")

	ctx = context.Background()
	// This counts the pairs of lock and release, or the tasks that were handled.
	operations atomic.Int64
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// A reading has what was done and spent so far. Times are in seconds.
type reading struct{ operations, cpu, serversCPU, allocations, bytes, goroutines, switches float64 }

func read() reading {
	var usage syscall.Rusage
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	started := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(started)
	return reading{float64(operations.Load()), time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds(), serversCPU(),
		float64(memory.Mallocs), float64(memory.TotalAlloc), float64(started[0].Value.Uint64()), float64(usage.Nvcsw)}
}

func serversCPU() (seconds float64) {
	for pid := range strings.FieldsSeq(strings.ReplaceAll(*pids, ",", " ")) {
		stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
		// These fields after the program's name are the user and system time, in hundredths of a second.
		for _, ticks := range strings.Fields(stat[strings.LastIndex(stat, ")")+1:])[11:13] {
			seconds += must(strconv.ParseFloat(ticks, 64)) / 100
		}
	}
	return seconds
}

func connect() *conclave.Client {
	return must(conclave.Connect(conclave.Config{Endpoints: strings.Split(*endpoints, ",")}))
}

func measure() {
	time.Sleep(*duration / 3)
	if *profile != "" {
		must(0, pprof.StartCPUProfile(must(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	if *traced != "" {
		must(0, trace.Start(must(os.Create(*traced))))
		defer trace.Stop()
	}
	before, start := read(), time.Now()
	time.Sleep(*duration)
	after, seconds := read(), time.Since(start).Seconds()
	count, cpu := after.operations-before.operations, after.cpu-before.cpu
	fmt.Printf(`{"per_second": %.0f, "client_cores": %.5f`, count/seconds, cpu/seconds)
	if count > 0 {
		fmt.Printf(`, "program_us": %.1f, "servers_us": %.1f, "allocations": %.1f, "switches": %.2f`, cpu*1e6/count,
			(after.serversCPU-before.serversCPU)*1e6/count, (after.allocations-before.allocations)/count, (after.switches-before.switches)/count)
		fmt.Printf(`, "operations": %.0f, "bytes": %.0f, "goroutines": %.2f`, count, (after.bytes-before.bytes)/count,
			(after.goroutines-before.goroutines)/count)
	}
	fmt.Println("}")
}

func main() {
	switch flag.Parse(); *load + " " + *library {
	case "locks conclave":
		locksOfConclave()
	case "locks etcd":
		locksOfEtcd()
	case "tasks conclave":
		tasksOfConclave()
	case "jobs conclave":
		jobsOfConclave()
	case "starts conclave":
		startsOfConclave()
	case "puts conclave":
		client := connect()
		defer client.Close()
		measureLocks(func(name string) func() { return func() { must(client.Put(ctx, name, value)) } })
	case "fill conclave":
		fillHistory()
	case "tasks amqp":
		tasksOfRabbitMQ()
	case "tasks nats":
		tasksOfNATS()
	case "idle conclave":
		client := connect()
		defer client.Close()
		defer must(client.Lock(ctx, "bench/idle")).Unlock()
		measure()
	default:
		log.Fatalf("the library %q has no load %q", *library, *load)
	}
}
