// Contender runs a gocron scheduler for tests/libraries/go/adapters_test.py: contender ENDPOINTS locker|elector
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/go-co-op/gocron/v2"

	"conclave.example/conclave"
	"conclave.example/conclave/gocronlock"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// One run of the job lasts until it is stopped.
func work(ctx context.Context, held *conclave.Held) error {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		fmt.Println("works", held.Token())
	}
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	client := must(conclave.Connect(conclave.Config{Endpoints: os.Args[1:2], TTL: 15 * time.Second}))
	defer func() { must(0, client.Close()) }()

	locker := gocronlock.NewLocker(client, "jobs/", time.Hour)
	option, job := gocron.WithDistributedLocker(locker), func(ctx context.Context) error { return locker.Run(ctx, "job", work) }
	if os.Args[2] == "elector" {
		elector := gocronlock.NewElector(client, "scheduler", conclave.ElectOptions{})
		defer elector.Close()
		option, job = gocron.WithDistributedElector(elector), func(ctx context.Context) error { return elector.Run(ctx, work) }
	}
	scheduler := must(gocron.NewScheduler(option))
	must(scheduler.NewJob(gocron.DurationJob(200*time.Millisecond), gocron.NewTask(job), gocron.WithName("job"),
		gocron.WithSingletonMode(gocron.LimitModeReschedule)))
	scheduler.Start()
	fmt.Println("started")
	<-ctx.Done()
	must(0, scheduler.Shutdown())
}
