// This is the team that has a bad day in bench/bad_days.py. It fills the queue "emails", works on it, or serves the pool "devices".
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"conclave.example/conclave"
)

var (
	count = flag.Int("count", 1, "the tasks to put, or the workers")
	due   = flag.Int64("due", 0, "the Unix time at which the tasks fall due")
	ctx   = context.Background()
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// A thousand clients share this process and the servers' machine, where they could not all keep a short session.
func connect() *conclave.Client {
	return must(conclave.Connect(conclave.Config{TTL: 2 * time.Minute, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)}))
}

// inLanes calls step with each number below steps, that many at a time.
func inLanes(lanes, steps int, step func(int)) {
	var running sync.WaitGroup
	for lane := range lanes {
		running.Go(func() {
			for number := lane; number < steps; number += lanes {
				step(number)
			}
		})
	}
	running.Wait()
}

func fill() {
	client := connect()
	defer client.Close()
	inLanes(8, *count/100, func(int) {
		tasks := make([]conclave.NewTask, 100)
		for i := range tasks {
			tasks[i].Delay = max(0, time.Until(time.Unix(*due, 0)))
		}
		must(client.EnqueueMany(ctx, "emails", tasks))
	})
}

func work(outcome error) {
	inLanes(*count, *count, func(int) {
		must(0, connect().Work(ctx, "emails", func(context.Context, *conclave.Task) error {
			time.Sleep(5 * time.Millisecond)
			return outcome
		}, conclave.WorkOptions{AtOnce: 20}))
	})
}

// startWorker returns a function that stops it for a restart.
func startWorker(number int) func() {
	client := connect()
	var serving sync.WaitGroup
	serving.Go(func() {
		must(0, client.Serve(ctx, "devices", func(ctx context.Context, _ *conclave.Item) error {
			<-ctx.Done()
			return nil
		}, conclave.ServeOptions{Name: fmt.Sprint("w", number), Capacity: 50}))
	})
	return func() {
		must(0, client.DrainForRestart(time.Minute))
		serving.Wait()
		must(0, client.Close())
	}
}

// serve replaces all workers, a tenth at a time, for each line of its input.
func serve() {
	stops := make([]func(), *count)
	inLanes(*count, *count, func(number int) { stops[number] = startWorker(number) })
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println("deployed") {
		inLanes(max(1, *count/10), *count, func(number int) {
			stops[number]()
			stops[number] = startWorker(number)
		})
	}
}

func main() {
	switch flag.Parse(); flag.Arg(0) {
	case "fill":
		fill()
	case "work":
		work(nil)
	case "fail":
		work(errors.New("the mail server is down"))
	case "serve":
		serve()
	default:
		log.Fatal("give fill, work, fail or serve")
	}
}
