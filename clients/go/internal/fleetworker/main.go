// Fleetworker is the Go worker of tests/libraries/under_faults/languages_test.py: fleetworker ENDPOINTS RESOURCE ID TTL_SECONDS
//
// Until it is killed, it competes for a lock, serves a pool and works on a queue, and shows each token to the resource.
// Its input makes it unwell.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave"
	"conclave.example/conclave/internal/faults"
)

const (
	step      = 50 * time.Millisecond
	untilTold = -1 // steps
)

var (
	injector                       = faults.NewInjector()
	mustFail, mustExit, isFlooding atomic.Bool
)

func main() {
	ttl, err := time.ParseDuration(os.Args[4] + "s")
	if err != nil {
		log.Fatal(err)
	}
	client, err := conclave.Connect(conclave.Config{Endpoints: os.Args[1:2], TTL: ttl, Logger: slog.New(injector.LogHandler())})
	if err != nil {
		log.Fatal(err)
	}
	go obey(client)
	go repeat(func() error {
		return client.Serve(injector.Executor(), "fleet-pool", func(ctx context.Context, item *conclave.Item) error {
			return visit(ctx, "item/"+item.Name(), item.Token(), untilTold)
		}, conclave.ServeOptions{})
	})
	go repeat(func() error {
		return client.Work(injector.Executor(), "fleet-queue", runTask, conclave.WorkOptions{AtOnce: 2})
	})
	repeat(func() error {
		return client.WithLock(context.Background(), "fleet-lock", func(ctx context.Context, held *conclave.Held) error {
			visited := visit(ctx, "lock", held.Token(), 4)
			_, err := held.Put(context.WithoutCancel(ctx), fmt.Sprint("fleet-terms/", held.Token()), []byte(os.Args[3]))
			return errors.Join(visited, err)
		})
	})
}

func obey(client *conclave.Client) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer := lines.Text()
		switch word := lines.Text(); word {
		case "burst":
			answer = fmt.Sprint(word, " ", burst(client))
		case "hold":
			go holdForGood(client)
		case "flood":
			isFlooding.Store(true)
			for number := range 70 {
				go flood(client, number)
			}
		case "exit":
			// The answer must be out before the process ends.
			fmt.Println(answer)
			mustExit.Store(true)
			continue
		case "heal":
			isFlooding.Store(false)
			injector.Clear()
		default:
			if !injector.Inject(client, word) {
				log.Fatal("there is no such fault: ", word)
			}
			if word == "log" || word == "throwing" {
				mustFail.Store(true)
			}
		}
		fmt.Println(answer)
	}
}

func burst(client *conclave.Client) int32 {
	var answered, released sync.WaitGroup
	var granted atomic.Int32
	const locks = 1300
	answered.Add(locks)
	released.Add(locks)
	for number := range locks {
		go func() {
			defer released.Done()
			held, err := client.Lock(context.Background(), fmt.Sprintf("fleet-burst/%s/%d", os.Args[3], number))
			if answered.Done(); err == nil {
				granted.Add(1)
				answered.Wait()
				_ = held.Unlock() // It guards nothing.
			}
		}()
	}
	released.Wait()
	return granted.Load()
}

func holdForGood(client *conclave.Client) {
	log.Print(client.WithLock(context.Background(), "fleet-held/"+os.Args[3], func(ctx context.Context, held *conclave.Held) error {
		return visit(ctx, "held/"+os.Args[3], held.Token(), untilTold)
	}))
}

func flood(client *conclave.Client, number int) {
	for ; isFlooding.Load(); time.Sleep(step) {
		// The quota is full, so this is meant to fail.
		_, _ = client.Enqueue(context.Background(), "fleet-flood", conclave.NewTask{Name: fmt.Sprint(number)})
	}
}

func repeat(activity func() error) {
	for ; ; time.Sleep(step) {
		if err := activity(); err != nil {
			log.Print(err)
		}
	}
}

func runTask(ctx context.Context, task *conclave.Task) error {
	if mustExit.Load() {
		os.Exit(0)
	}
	if mustFail.Swap(false) {
		return errors.New("as told")
	}
	if err := visit(ctx, "task/"+task.Name(), task.Token(), 4); ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	result := fmt.Sprintf("fleet-results/%s/%d", task.Name(), task.Token())
	_, err := task.Txn(ctx, conclave.Txn{Delete: []string{task.Key}, Put: map[string][]byte{result: []byte(os.Args[3])}})
	return err
}

func visit(ctx context.Context, subject string, token int64, steps int) error {
	resource, err := net.Dial("tcp", os.Args[2])
	if err != nil {
		return err
	}
	defer resource.Close()
	answers := bufio.NewReader(resource)
	say := func(what string) error {
		fmt.Fprintln(resource, what, token, os.Args[3], subject)
		if answer, _ := answers.ReadString('\n'); answer != "ok\n" {
			return errors.New("the resource has refused the token")
		}
		return nil
	}
	defer say("leave")
	defer context.AfterFunc(ctx, injector.Callback)()
	err = say("enter")
	for done := 0; err == nil && done != steps; done++ {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(step):
		}
		if steps != untilTold {
			err = ctx.Err()
		}
		if err == nil {
			err = say("write")
		}
	}
	return err
}
