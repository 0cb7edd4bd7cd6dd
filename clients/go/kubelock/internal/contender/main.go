// Contender runs client-go's leader election for tests/libraries/go/adapters_test.py: contender ENDPOINTS NAME
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"k8s.io/client-go/tools/leaderelection"

	"conclave.example/conclave"
	"conclave.example/conclave/kubelock"
)

func main() {
	client, err := conclave.Connect(conclave.Config{Endpoints: os.Args[1:2]})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	lock := kubelock.New(client, os.Args[2], fmt.Sprint(os.Getpid()))
	lead := func(ctx context.Context) {
		for token := lock.Token(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			fmt.Println("works", token)
		}
	}
	fmt.Println("started")
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{Lock: lock, ReleaseOnCancel: true,
		LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 200 * time.Millisecond,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: lead, OnStoppedLeading: func() {}}})
}
