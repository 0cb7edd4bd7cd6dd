package conclave_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"conclave.example/conclave"
)

func ExampleClient_WithLock() {
	client, err := conclave.Connect(conclave.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.WithLock(context.Background(), "backup", func(ctx context.Context, held *conclave.Held) error {
		_, err := client.Lock(ctx, "backup", conclave.Wait(0))
		fmt.Println(errors.Is(err, conclave.ErrNotAcquired), conclave.Reason(err))

		_, err = held.Put(ctx, "last-backup", []byte("today")) // only while the lock is held
		return err
	})
	fmt.Println(err)
	// Output:
	// true WOULD_BLOCK
	// <nil>
}

func ExampleClient_Elect() {
	client, err := conclave.Connect(conclave.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	err = client.Elect(ctx, "scheduler", func(ctx context.Context, term *conclave.Held) error {
		fmt.Println("leads", term.Name())
		_, err := term.Put(ctx, "last-sweep", []byte("done"))
		if errors.Is(err, conclave.ErrNotApplied) || errors.Is(err, conclave.ErrUnknown) {
			return nil // In an outage, resign and campaign again. Returning the error would end Elect.
		}
		stop() // only to end this example
		return err
	}, conclave.ElectOptions{Value: []byte("10.0.0.7:80")})
	fmt.Println(err)
	// Output:
	// leads scheduler
	// context canceled
}

// A service that leads and has workers stops as a whole, on SIGTERM or when the cluster refuses one of its parts.
func ExampleService() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	lead := func(ctx context.Context, _ *conclave.Held) error {
		fmt.Println("leading")
		stop() // only to end this example
		<-ctx.Done()
		fmt.Println("resigning")
		return nil
	}
	own := func(ctx context.Context, _ *conclave.Item) error { <-ctx.Done(); return nil }
	write := func(_ context.Context, task *conclave.Task) error { log.Print("writing ", task.Name()); return nil }

	var service conclave.Service
	service.Lead("planner", lead, conclave.ElectOptions{})
	service.DeclarePool("regions", 16, conclave.PoolSettings{})
	service.Serve("regions", own, conclave.ServeOptions{})
	service.Cron("reports", "0 3 * * *", write, conclave.CronOptions{TimeZone: "Europe/Berlin"})
	fmt.Println(service.Run(ctx))
	// Output:
	// leading
	// resigning
	// <nil>
}

func ExampleClient_WatchGroup() {
	client, err := conclave.Connect(conclave.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	membership, err := client.Join(context.Background(), "web", "web-1", []byte("10.0.0.7:80"))
	if err != nil {
		log.Fatal(err)
	}
	defer membership.Leave()
	for view, err := range client.WatchGroup(context.Background(), "web") {
		if err != nil {
			log.Fatal(err)
		}
		if len(view.Members) > 0 {
			fmt.Printf("%s is at %s\n", view.Members[0].Name, view.Members[0].Value)
			break
		}
	}
	// Output: web-1 is at 10.0.0.7:80
}

func ExampleClient_Serve() {
	client, err := conclave.Connect(conclave.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if _, err := client.CreatePool(context.Background(), "shards", 1, conclave.PoolSettings{}); err != nil {
		log.Fatal(err)
	}
	err = client.Serve(context.Background(), "shards", func(ctx context.Context, item *conclave.Item) error {
		fmt.Println("owns", item.Key)
		client.Drain() // A service does this on SIGTERM.
		<-ctx.Done()
		fmt.Println(conclave.Reason(context.Cause(ctx)))
		return nil
	}, conclave.ServeOptions{})
	fmt.Println(err)
	// Output:
	// owns shards/0
	// WANTED
	// <nil>
}

func ExampleClient_Work() {
	client, err := conclave.Connect(conclave.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if _, err := client.Enqueue(context.Background(), "emails", conclave.NewTask{Value: []byte("ada")}); err != nil {
		log.Fatal(err)
	}
	err = client.Work(context.Background(), "emails", func(ctx context.Context, task *conclave.Task) error {
		fmt.Printf("writes to %s, attempt %d\n", task.Value, task.Attempt)
		client.Drain() // A service does this on SIGTERM.
		return nil
	}, conclave.WorkOptions{AtOnce: 4})
	fmt.Println(err)
	// Output:
	// writes to ada, attempt 1
	// <nil>
}
