// Fleetworker is the Go worker of tests/fleet/languages_test.py: fleetworker ENDPOINTS RESOURCE ID
//
// Until it is killed, it competes for a lock, serves a pool and works on a queue, and shows each token to the resource.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"net"
	"os"
	"time"

	"conclave.example/conclave"
)

const step = 50 * time.Millisecond

func main() {
	client, err := conclave.Connect(conclave.Config{Endpoints: os.Args[1:2], TTL: 5 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	go repeat(func() error {
		return client.Serve(ctx, "fleet-pool", func(ctx context.Context, item *conclave.Item) error {
			return visit(ctx, "item/"+item.Name(), item.Token(), math.MaxInt)
		}, conclave.ServeOptions{})
	})
	go repeat(func() error { return client.Work(ctx, "fleet-queue", runTask, conclave.WorkOptions{AtOnce: 2}) })
	repeat(func() error {
		return client.WithLock(ctx, "fleet-lock", func(ctx context.Context, held *conclave.Held) error {
			return visit(ctx, "lock", held.Token(), 4)
		})
	})
}

func repeat(activity func() error) {
	for ; ; time.Sleep(step) {
		if err := activity(); err != nil {
			log.Print(err)
		}
	}
}

func runTask(ctx context.Context, task *conclave.Task) error {
	if err := visit(ctx, "task/"+task.Name(), task.Token(), 4); err != nil {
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
	err = say("enter")
	for ; err == nil && steps > 0; steps-- {
		select {
		case <-ctx.Done():
		case <-time.After(step):
		}
		if err = ctx.Err(); err == nil {
			err = say("write")
		}
	}
	return err
}
