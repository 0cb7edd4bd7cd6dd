//go:build linux

// Driver is the program that clients/conformance/runner.py tests: driver ENDPOINTS TTL_MS TIMEOUT_MS
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"log"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"conclave.example/conclave"
)

type command struct {
	Do, Name, Value, Member, Worker, Task string
	Times                                 int
	Shared                                bool
	Priority                              int32
	WaitMs                                *int   `json:"wait_ms"`
	AtOnce                                int    `json:"at_once"`
	ThenPut                               string `json:"then_put"`
	IfAbsent                              bool   `json:"if_absent"`
	isUnlocked                            func() bool
}

type fields = map[string]any

var (
	client      *conclave.Client
	unlocks     atomic.Int64
	errResigned = errors.New("resigned")
	kinds       = map[error]string{conclave.ErrRejected: "rejected", conclave.ErrNotApplied: "not_applied",
		conclave.ErrUnknown: "unknown", conclave.ErrLost: "lost"}
	commands = map[string]func(context.Context, command) error{"lock": lock, "elect": elect, "leader": leader, "join": join,
		"watch": watch, "serve": serve, "work": work, "enqueue": enqueue, "put": put}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	client = must(conclave.Connect(conclave.Config{Endpoints: os.Args[1:2],
		TTL: must(time.ParseDuration(os.Args[2] + "ms")), Timeout: must(time.ParseDuration(os.Args[3] + "ms"))}))
	var running sync.WaitGroup
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		c := command{isUnlocked: untilUnlock()}
		must(0, json.Unmarshal(lines.Bytes(), &c))
		switch c.Do {
		case "unlock":
			unlocks.Add(1)
		case "drain":
			client.Drain()
		default:
			running.Add(1)
			go func() {
				defer running.Done()
				report(c.Name, commands[c.Do](context.Background(), c))
			}()
		}
	}
	must(0, client.Close())
	running.Wait()
}

func untilUnlock() func() bool {
	before := unlocks.Load()
	return func() bool { return unlocks.Load() > before }
}

func monotonicSeconds() float64 {
	var now syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, 1, uintptr(unsafe.Pointer(&now)), 0)
	return float64(now.Nano()) / 1e9
}

func tell(event, name string, more fields) {
	line := fields{"event": event, "name": name}
	maps.Copy(line, more)
	must(os.Stdout.Write(append(must(json.Marshal(line)), '\n')))
}

func report(name string, err error) {
	var own *conclave.Error
	switch {
	case errors.Is(err, conclave.ErrNotAcquired):
		tell("not_acquired", name, fields{"reason": conclave.Reason(err)})
	case errors.As(err, &own):
		tell("failed", name, fields{"reason": own.Reason, "kind": kinds[own.Kind]})
	default:
		must(0, err)
	}
}

// hold checks only the context, as most programs do.
func hold(ctx context.Context, name string, grant fields, isOver func() bool) error {
	now := monotonicSeconds()
	grant["granted_at"], grant["believed_until"] = now, now
	tell("granted", name, grant)
	defer tell("ended", name, grant)
	for ; ; time.Sleep(time.Millisecond) {
		askedAt := monotonicSeconds()
		if err := ctx.Err(); err != nil {
			grant["reason"] = conclave.Reason(context.Cause(ctx))
			return err
		}
		if grant["believed_until"], grant["reason"] = askedAt, ""; isOver() {
			return nil
		}
	}
}

func lock(ctx context.Context, c command) error {
	options := []conclave.LockOption{conclave.AtOnce(max(c.AtOnce, 1))}
	if c.Shared {
		options = append(options, conclave.Shared())
	}
	if c.WaitMs != nil {
		options = append(options, conclave.Wait(time.Duration(*c.WaitMs)*time.Millisecond))
	}
	for range max(c.Times, 1) {
		err := client.WithLock(ctx, c.Name, func(ctx context.Context, held *conclave.Held) error {
			err := hold(ctx, c.Name, fields{"token": held.Token()}, func() bool { return c.Times > 0 || c.isUnlocked() })
			if c.ThenPut != "" {
				report(c.ThenPut, store(context.WithoutCancel(ctx), held.Store, c.ThenPut, ""))
			}
			return err
		}, options...)
		if err != nil && !errors.Is(err, conclave.ErrLost) {
			return err
		}
	}
	return nil
}

func elect(ctx context.Context, c command) error {
	err := client.Elect(ctx, c.Name, func(ctx context.Context, term *conclave.Held) error {
		if err := hold(ctx, c.Name, fields{"token": term.Token()}, c.isUnlocked); err != nil {
			return err
		}
		return errResigned
	}, conclave.ElectOptions{Value: []byte(c.Value), Priority: c.Priority})
	if err == errResigned {
		return nil
	}
	return err
}

func leader(ctx context.Context, c command) error {
	found, err := client.Leader(ctx, c.Name)
	if found == nil {
		found = &conclave.Leader{}
	}
	return tellUnless(err, "leader", c.Name, fields{"token": found.Token, "value": string(found.Value)})
}

func tellUnless(err error, event, name string, more fields) error {
	if err == nil {
		tell(event, name, more)
	}
	return err
}

func join(ctx context.Context, c command) error {
	membership, err := client.Join(ctx, c.Name, c.Member, []byte(c.Value))
	if err != nil {
		return err
	}
	tell("joined", c.Name, nil)
	for !c.isUnlocked() {
		time.Sleep(time.Millisecond)
	}
	membership.Leave()
	tell("left", c.Name, nil)
	return nil
}

func watch(ctx context.Context, c command) error {
	for view, err := range client.WatchGroup(ctx, c.Name) {
		if err != nil {
			return err
		}
		members := fields{}
		for _, member := range view.Members {
			members[member.Name] = string(member.Value)
		}
		tell("view", c.Name, fields{"members": members})
	}
	return nil
}

func serve(ctx context.Context, c command) error {
	err := client.Serve(ctx, c.Name, func(ctx context.Context, item *conclave.Item) error {
		return hold(ctx, item.Key, fields{"token": item.Token()}, func() bool { return false })
	}, conclave.ServeOptions{Name: c.Worker})
	return tellUnless(err, "returned", c.Name, nil)
}

func work(ctx context.Context, c command) error {
	return tellUnless(client.Work(ctx, c.Name, runTask, conclave.WorkOptions{AtOnce: c.AtOnce}), "returned", c.Name, nil)
}

func runTask(ctx context.Context, task *conclave.Task) error {
	value, isUnlocked := string(task.Value), untilUnlock()
	err := hold(ctx, task.Key, fields{"token": task.Token(), "attempt": task.Attempt}, func() bool { return value != "hold" || isUnlocked() })
	switch {
	case err != nil:
	case value == "fail":
		err = errors.New("as told")
	case value == "later":
		err = conclave.RetryAfter(time.Hour, nil)
	case value == "never":
		err = conclave.DoNotRetry(nil)
	case value == "commit":
		_, err = task.Txn(ctx, conclave.Txn{Delete: []string{task.Key}, Put: map[string][]byte{task.Queue + ".results/" + task.Name(): nil}})
	}
	return err
}

func enqueue(ctx context.Context, c command) error {
	var options []conclave.EnqueueOption
	if c.IfAbsent {
		options = append(options, conclave.IfAbsent())
	}
	enqueued, err := client.Enqueue(ctx, c.Name, conclave.NewTask{Name: c.Task, Value: []byte(c.Value)}, options...)
	return tellUnless(err, "enqueued", c.Name, fields{"result": enqueued.Result})
}

func put(ctx context.Context, c command) error { return store(ctx, client.Store, c.Name, c.Value) }

func store(ctx context.Context, keys conclave.Store, key, value string) error {
	_, err := keys.Put(ctx, key, []byte(value))
	return tellUnless(err, "stored", key, nil)
}
