//go:build unix

package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"conclave.example/conclave"
)

const (
	producers  = 64
	handlers   = 64
	waitingMax = 4096
	// With the default of 256 MiB.
	tasksOfFullHistory = 560_000
	// RabbitMQ's manual recommends a prefetch of 100 to 300.
	prefetch = 256
)

var (
	value   = make([]byte, 64)
	queue   = fmt.Sprint("bench-", time.Now().UnixNano())
	waiting = make(chan struct{}, waitingMax)
)

func onTask() {
	operations.Add(1)
	<-waiting
}

// measureTasks runs the producers, each of which waits for the acknowledgement of one task before it adds the next.
func measureTasks(enqueue func(producer int)) { produceWhile(measure, enqueue) }

func produceWhile(wait func(), enqueue func(producer int)) {
	var isOver atomic.Bool
	var running sync.WaitGroup
	for producer := range producers {
		running.Go(func() {
			for !isOver.Load() {
				waiting <- struct{}{}
				enqueue(producer)
			}
		})
	}
	wait()
	isOver.Store(true)
	running.Wait()
}

func tasksOfConclave() { runTasks(measure) }

// fillHistory runs so many tasks that the servers' history is full, as it is in a cluster that has been in use.
func fillHistory() {
	runTasks(func() {
		for operations.Load() < tasksOfFullHistory {
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func runTasks(wait func()) {
	all := make([]*conclave.Client, max(*clients, 1))
	var working sync.WaitGroup
	for i := range all {
		all[i] = connect()
		defer all[i].Close()
		must(all[i].CreateQueue(ctx, queue, conclave.QueueSettings{}))
		working.Go(func() {
			must(0, all[i].Work(ctx, queue, func(context.Context, *conclave.Task) error {
				onTask()
				return nil
			}, conclave.WorkOptions{AtOnce: handlers / len(all)}))
		})
	}
	produceWhile(wait, func(producer int) { must(all[producer%len(all)].Enqueue(ctx, queue, conclave.NewTask{Value: value})) })
	awaitAllHandled()
	for _, client := range all {
		client.Drain()
	}
	working.Wait()
	must(0, all[0].DeleteQueue(ctx, queue))
}

func awaitAllHandled() {
	for len(waiting) > 0 {
		time.Sleep(time.Millisecond)
	}
}

// tasksOfRabbitMQ has a connection each for publishing and consuming, and the queue's leader at their server.
func tasksOfRabbitMQ() {
	open := func() *amqp.Channel { return must(must(amqp.Dial("amqp://" + *endpoints)).Channel()) }
	publishing, consuming := open(), open()
	must(consuming.QueueDeclare(queue, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum}))
	must(0, consuming.Qos(prefetch, 0, false))
	must(0, publishing.Confirm(false))
	deliveries := must(consuming.Consume(queue, "bench", false, false, false, false, nil))
	var working sync.WaitGroup
	for range handlers {
		working.Go(func() {
			for delivery := range deliveries {
				onTask()
				must(0, delivery.Ack(false))
			}
		})
	}
	measureTasks(func(int) {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: value}
		if !must(publishing.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false, message)).Wait() {
			log.Fatal("RabbitMQ has refused a message")
		}
	})
	must(0, consuming.Cancel("bench", false))
	working.Wait()
	must(consuming.QueueDelete(queue, false, false, false))
}

// tasksOfNATS has a connection each for publishing and consuming, to the server that leads the stream.
func tasksOfNATS() {
	open := func(endpoint string) jetstream.JetStream { return must(jetstream.New(must(nats.Connect(endpoint)))) }
	admin := open(*endpoints)
	config := jetstream.StreamConfig{Name: queue, Retention: jetstream.WorkQueuePolicy, Replicas: 3}
	stream, err := admin.CreateStream(ctx, config)
	// A new cluster places no stream until its leader has heard from all servers.
	for giveUpAt := time.Now().Add(30 * time.Second); err != nil && time.Now().Before(giveUpAt); {
		time.Sleep(200 * time.Millisecond)
		stream, err = admin.CreateStream(ctx, config)
	}
	leader, servers := must(stream, err).CachedInfo().Cluster.Leader, strings.Split(*endpoints, ",")
	at := slices.IndexFunc(servers, func(endpoint string) bool { return open(endpoint).Conn().ConnectedServerName() == leader })
	if at < 0 {
		log.Fatalf("the stream's leader %q is not among the endpoints", leader)
	}
	publishing, consuming := open(servers[at]), open(servers[at])
	consumer := must(consuming.CreateConsumer(ctx, queue, jetstream.ConsumerConfig{Durable: "bench"}))
	deliveries := make(chan jetstream.Msg, handlers)
	subscription := must(consumer.Consume(func(delivery jetstream.Msg) { deliveries <- delivery }))
	var working sync.WaitGroup
	for range handlers {
		working.Go(func() {
			for delivery := range deliveries {
				onTask()
				must(0, delivery.Ack())
			}
		})
	}
	measureTasks(func(int) { must(publishing.Publish(ctx, queue, value)) })
	closed := subscription.Closed()
	subscription.Drain()
	<-closed
	close(deliveries)
	working.Wait()
	must(0, admin.DeleteStream(ctx, queue))
}
