//go:build linux

// Driver is the program that clients/conformance/runner.py tests: driver ENDPOINTS TTL_MS TIMEOUT_MS
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"conclave.example/conclave"
	"conclave.example/conclave/internal/faults"
)

type command struct {
	Do, Name, Value, Member, Worker, Task, How string
	Item, Address, Gate                        string
	StopGate                                   string `json:"stop_gate"`
	Fails                                      bool
	FailsUntil                                 string `json:"fails_until"`
	Shard                                      *int
	Job                                        string
	Only                                       []string
	Numbers                                    []int64
	AfterFailures                              bool  `json:"after_failures"`
	DelayMs                                    int64 `json:"delay_ms"`
	Times, Many, Together                      int
	Shared, Prefix                             bool
	After                                      int64
	Priority                                   int32
	WaitMs                                     *int   `json:"wait_ms"`
	TimeoutMs                                  int    `json:"timeout_ms"`
	AtOnce                                     int    `json:"at_once"`
	ThenPut                                    string `json:"then_put"`
	ThenDeletePrefix                           string `json:"then_delete_prefix"`
	IfAbsent                                   bool   `json:"if_absent"`
	Expression, Queue                          string
	TimeZone                                   string `json:"time_zone"`
	LateMaxMs                                  int    `json:"late_max_ms"`
	StartWithinMs                              int    `json:"start_within_ms"`
	AllowOverlap                               bool   `json:"allow_overlap"`
	Headers                                    map[string]string
	A                                          int64
	B                                          *int64
	Replace                                    bool
	isUnlocked                                 func() bool
	executor                                   context.Context
}

type fields = map[string]any

var (
	config      conclave.Config
	client      *conclave.Client
	injector    = faults.NewInjector()
	unlocks     atomic.Int64
	isEnding    atomic.Bool
	errResigned = errors.New("resigned")
	kinds       = map[error]string{conclave.ErrRejected: "rejected", conclave.ErrNotApplied: "not_applied",
		conclave.ErrUnknown: "unknown", conclave.ErrLost: "lost"}
	commands = map[string]func(context.Context, command) error{"lock": lock, "elect": elect, "leader": leader, "join": join,
		"watch": watch, "serve": serve, "work": work, "enqueue": enqueue, "put": put,
		"outcome": outcome, "work_add": workAdd, "call_add": callAdd, "work_values": workValues, "call_value": callValue,
		"serve_prepared": servePrepared, "ready": ready, "route": route,
		"work_family": workFamily, "call_family": callFamily, "call_job": callJob,
		"get_prefix": getPrefix, "delete_prefix": deletePrefix, "watch_keys": watchKeys, "observe": observe,
		"create_schedule": createSchedule, "describe_schedule": describeSchedule, "delete_schedule": deleteSchedule,
		"list_schedules": listSchedules, "pause_schedule": pauseSchedule, "resume_schedule": resumeSchedule, "run_schedule": runSchedule}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config = conclave.Config{Endpoints: os.Args[1:2], Logger: slog.New(injector.LogHandler()),
		TTL: must(time.ParseDuration(os.Args[2] + "ms")), Timeout: must(time.ParseDuration(os.Args[3] + "ms"))}
	client = must(conclave.Connect(config))
	var running sync.WaitGroup
	lines := bufio.NewScanner(os.Stdin)
	for lines.Buffer(nil, 4<<20); lines.Scan(); {
		c := command{isUnlocked: untilUnlock(), executor: injector.Executor()}
		must(0, json.Unmarshal(lines.Bytes(), &c))
		switch c.Do {
		case "unlock":
			unlocks.Add(1)
		case "drain":
			client.Drain()
			stopServices()
		case "sicken":
			if injector.Inject(client, c.How) {
				tell("sick", c.Name, nil)
			} else {
				tell("not_applicable", c.Name, nil)
			}
		case "heal":
			injector.Clear()
			tell("healed", c.Name, nil)
		default:
			running.Go(func() {
				report(c.Name, commands[c.Do](context.Background(), c))
			})
		}
	}
	must(0, lines.Err())
	injector.Clear()
	isEnding.Store(true)
	stopServices()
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
		tell("failed", name, fields{"reason": own.Reason, "kind": kinds[own.Kind], "message": own.Error()})
	default:
		must(0, err)
	}
}

// hold uses only the context, as most programs do.
func hold(ctx context.Context, name string, grant fields, isOver func() bool) error {
	now := monotonicSeconds()
	grant["granted_at"], grant["believed_until"] = now, now
	tell("granted", name, grant)
	defer tell("ended", name, grant)
	defer context.AfterFunc(ctx, injector.Callback)()
	for grant["told"] = false; ; endsWithin(ctx, time.Millisecond) {
		askedAt := monotonicSeconds()
		if err := ctx.Err(); err != nil {
			grant["reason"], grant["told"] = cmp.Or(conclave.Reason(context.Cause(ctx)), "CANCELLED"), endsWithin(ctx, 2*time.Second)
			return err
		}
		if grant["believed_until"], grant["reason"] = askedAt, ""; isOver() {
			return nil
		}
	}
}

func endsWithin(ctx context.Context, limit time.Duration) bool {
	select {
	case <-ctx.Done():
		return true
	case <-time.After(limit):
		return false
	}
}

// many makes all calls at once, and reports how they have ended.
func many(c command, call func(number int) error) {
	results := make(chan error)
	for number := range c.Many {
		go func() { results <- call(number) }()
	}
	granted, reasons := 0, map[string]int{}
	for range c.Many {
		if err := <-results; err == nil {
			granted++
		} else {
			reasons[conclave.Reason(err)]++
		}
	}
	tell("many", c.Name, fields{"granted": granted, "errors": reasons})
}

func lockMany(ctx context.Context, c command, options []conclave.LockOption) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for !c.isUnlocked() && !isEnding.Load() {
			time.Sleep(10 * time.Millisecond)
		}
	}()
	var releasing sync.WaitGroup
	many(c, func(number int) error {
		held, err := client.Lock(ctx, fmt.Sprint(c.Name, "/", number), options...)
		if err == nil {
			releasing.Add(1)
			context.AfterFunc(ctx, func() {
				defer releasing.Done()
				_ = held.Unlock() // A lock that was lost is given up all the same.
			})
		}
		return err
	})
	<-ctx.Done()
	releasing.Wait()
	tell("released", c.Name, nil)
}

func lock(ctx context.Context, c command) error {
	options := []conclave.LockOption{conclave.AtOnce(max(c.AtOnce, 1))}
	if c.Shared {
		options = append(options, conclave.Shared())
	}
	if c.WaitMs != nil {
		options = append(options, conclave.Wait(time.Duration(*c.WaitMs)*time.Millisecond))
	}
	if c.Many > 0 {
		lockMany(ctx, c, options)
		return nil
	}
	for range max(c.Times, 1) {
		err := client.WithLock(ctx, c.Name, func(ctx context.Context, held *conclave.Held) error {
			err := hold(ctx, c.Name, fields{"token": held.Token()}, func() bool { return c.Times > 0 || c.isUnlocked() })
			if prefix := c.ThenDeletePrefix; prefix != "" {
				count, err := held.DeletePrefix(context.WithoutCancel(ctx), prefix)
				report(prefix, tellUnless(err, "deleted", prefix, fields{"count": count}))
			}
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

func serve(_ context.Context, c command) error {
	err := client.Serve(c.executor, c.Name, func(ctx context.Context, item *conclave.Item) error {
		return hold(ctx, item.Key, fields{"token": item.Token()}, func() bool { return false })
	}, conclave.ServeOptions{Name: c.Worker})
	return tellReturned(c, err)
}

func work(_ context.Context, c command) error {
	return tellReturned(c, client.Work(c.executor, c.Name, runTask, conclave.WorkOptions{AtOnce: c.AtOnce}))
}

func tellReturned(c command, err error) error {
	if err == c.executor.Err() {
		err = nil
	}
	return tellUnless(err, "returned", c.Name, nil)
}

var innerLocks sync.Map

func swallowLoss(ctx context.Context, lock string) error {
	held, err := client.Lock(ctx, lock)
	if err == nil {
		_ = hold(held.Context(), lock, fields{"token": held.Token()}, func() bool { return false })
		_ = held.Unlock()
	}
	return err
}

func runTask(ctx context.Context, task *conclave.Task) error {
	value, isUnlocked := string(task.Value), untilUnlock()
	if how, lock, _ := strings.Cut(value, ":"); how == "lock" || how == "detached_lock" || how == "always_lock" {
		if _, isRepeated := innerLocks.LoadOrStore(lock, true); !isRepeated || how == "always_lock" {
			if how == "detached_lock" {
				ctx = context.Background()
			}
			return swallowLoss(ctx, lock)
		}
	}
	grant := fields{"token": task.Token(), "attempt": task.Attempt}
	if len(task.Headers()) > 0 {
		grant["headers"] = task.Headers()
	}
	err := hold(ctx, task.Key, grant, func() bool {
		return value != "swallow" && (value != "hold" || isUnlocked())
	})
	switch {
	case value == "swallow":
		err = nil
	case err != nil:
	case value == "exit":
		os.Exit(0)
	case value == "fail":
		err = errors.New("as told")
	case value == "later":
		err = conclave.RetryAfter(time.Hour, nil)
	case value == "never":
		err = conclave.DoNotRetry(nil)
	case strings.HasPrefix(value, "result:"):
		task.SetResult([]byte(strings.TrimPrefix(value, "result:")))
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
	if c.Many > 0 {
		many(c, func(number int) error {
			_, err := client.Enqueue(ctx, c.Name, conclave.NewTask{Name: fmt.Sprint(c.Task, number), Value: []byte(c.Value)}, options...)
			return err
		})
		return nil
	}
	if c.Together > 0 {
		tasks := []conclave.NewTask{{Name: c.Task, Value: []byte(c.Value)}}
		for number := 1; number < c.Together; number++ {
			tasks = append(tasks, conclave.NewTask{Name: fmt.Sprint(c.Task, number), Value: []byte(c.Value)})
		}
		all, err := client.EnqueueMany(ctx, c.Name, tasks, options...)
		if err != nil {
			return err
		}
		return tellUnless(nil, "enqueued", c.Name, fields{"result": all[0].Result})
	}
	enqueued, err := client.Enqueue(ctx, c.Name, conclave.NewTask{Name: c.Task, Value: []byte(c.Value), Headers: c.Headers}, options...)
	return tellUnless(err, "enqueued", c.Name, fields{"result": enqueued.Result})
}

func put(ctx context.Context, c command) error {
	if c.TimeoutMs > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Duration(c.TimeoutMs)*time.Millisecond)
		defer cancel()
	}
	return store(ctx, client.Store, c.Name, c.Value)
}

func store(ctx context.Context, keys conclave.Store, key, value string) error {
	_, err := keys.Put(ctx, key, []byte(value))
	return tellUnless(err, "stored", key, nil)
}
