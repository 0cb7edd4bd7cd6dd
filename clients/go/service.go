package conclave

import (
	"cmp"
	"context"
	"maps"
	"os"
	ossignal "os/signal"
	"reflect"
	"sync"
	"syscall"
	"time"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
)

// Kubernetes kills a process 30 seconds after SIGTERM.
const defaultGrace = 25 * time.Second

// Signals within this time count as one. A signal to a process group comes twice if a wrapper such as `timeout` passes it on.
const echoTime = time.Second

// A wait for readiness polls, so that it can begin before the start.
const readyInterval = 10 * time.Millisecond

// A Service runs typed jobs, and functions for queues, pools, elections and cron lines, through outages and deploys. The
// zero value is ready for use. Register the functions, and then call [Service.Run], or [Service.Start] and [Service.Stop].
//
// Like [net/http.ServeMux], it panics at a mistake in the registration: a nil function, a name that has one already, or a
// service that is running.
type Service struct {
	// Config is for the client, which is a new one after each stop; see [Service.Client].
	Config Config
	// Grace is the time for the whole stop, 25 seconds by default. Tasks may finish during four fifths of it, and then
	// their contexts end. Items wait for their next owners to prepare them during half of it.
	Grace time.Duration
	// Keep has the items of a named worker reserved at a stop; see [Client.DrainForRestart].
	Keep time.Duration
	// Around is called in place of each function, on its goroutine. It must call next, and its result counts as the function's.
	Around func(ctx context.Context, job Job, next func(context.Context) error) error
	// JobsAtOnce is how many tasks all typed jobs without their own AtOnce run together, up to 1,000; 8 by default.
	JobsAtOnce int

	mu           sync.Mutex
	declarations map[string]part // by subject, such as `the queue "emails"`
	functions    map[string]part
	jobs         []registeredJob
	separateJobs []registeredJob // Each has its own worker.
	latest       *serviceRun
	client       *Client // of the latest run, or of the first one before that starts
}

// A part is a declaration or a function of a service.
type part struct {
	run    step
	shards int // of a pool's declaration
	// The subject of a function's worker or candidate, if that is not its own.
	registersAs string
}

// A Job describes one call of a service's function. To declare a job with arguments and a result, see [TypedJob].
type Job struct {
	*Grant
	Kind    string            // "task", "item" or "term"
	Source  string            // the queue, pool or election
	Value   []byte            // of the task or item
	Headers map[string]string // of the task

	_ struct{}
}

func jobOfTask(task *Task) Job {
	return Job{Grant: task.Grant, Kind: "task", Source: task.Queue, Value: task.Value, Headers: task.Headers()}
}

// Work registers the function for a queue's tasks, as in [Client.Work].
func (s *Service) Work(queue string, function func(context.Context, *Task) error, options WorkOptions) {
	call := wrap(function, jobOfTask)
	s.register(&s.functions, subject("queue", queue), part{run: func(r *serviceRun) error {
		for _, name := range append([]string{queue}, options.Then...) {
			if err := r.awaitDeclaration(subject("queue", name), func() error { return r.declarer().declareQueue(name, QueueSettings{}) }); err != nil {
				return err
			}
		}
		return r.client.Work(r.values, queue, call(r), options)
	}})
}

// Serve registers the function for a pool's items, as in [Client.Serve]. It creates the pool if that is missing at the start.
// By default, the capacity lets one copy serve all shards of [Service.DeclarePool], up to 4,000.
func (s *Service) Serve(pool string, function func(context.Context, *Item) error, options ServeOptions) {
	call := wrap(function, func(item *Item) Job { return Job{Grant: item.Grant, Kind: "item", Source: pool, Value: item.Value} })
	s.register(&s.functions, subject("pool", pool), part{run: func(r *serviceRun) error {
		if err := r.awaitDeclaration(subject("pool", pool), func() error { return r.declarer().declarePool(pool, 0, PoolSettings{}) }); err != nil {
			return err
		}
		ctx := r.values
		if options.Prepare != nil {
			ctx = r.handingOver
		}
		return r.client.serve(ctx, pool, call(r), r.withRoomForShards(pool, options), r.readiness.healthOf(pool))
	}})
}

// Lead registers the function for each term of an election. If it fails or panics, the service logs that, resigns, pauses
// and campaigns again.
func (s *Service) Lead(election string, function func(context.Context, *Held) error, options ElectOptions) {
	call := wrap(function, func(term *Held) Job { return Job{Grant: term.Grant, Kind: "term", Source: election} })
	s.register(&s.functions, subject("election", election), part{run: func(r *serviceRun) error { return r.lead(election, call(r), options) }})
}

// Cron registers the function for a schedule's runs, which are the tasks of a queue with the same name. The leader of the
// election NAME.declarer declares the line, so an edit takes effect at the latest when the old release is gone.
func (s *Service) Cron(name, expression string, function func(context.Context, *Task) error, options CronOptions) {
	s.Work(name, function, options.Worker)
	s.addSchedule(name, expression, name, options)
}

// Schedule declares a cron line as [Service.Cron] does, but its runs are the call, which any service may handle. It panics
// if the call has options, or if the options have a Value or a Worker.
func (s *Service) Schedule(name, expression string, call Call, options CronOptions) {
	if _, err := call.Schedule(expression); err != nil {
		panic(err.Error())
	}
	if options.Value != nil || !reflect.ValueOf(options.Worker).IsZero() {
		panic("conclave: " + subject("schedule", name) + " has its value from the call and no worker, so it takes no Value or Worker")
	}
	options.Value = append([]byte{}, call.Value...)
	s.addSchedule(name, expression, call.Queue, options)
}

func (s *Service) addSchedule(name, expression, queue string, options CronOptions) {
	s.register(&s.functions, subject("schedule", name), part{registersAs: subject("election", name+".declarer"),
		run: func(r *serviceRun) error { return r.keepSchedule(name, expression, queue, options) }})
}

// DeclareQueue has the service create a queue before it works on it. Whoever changed a setting last wins: an edit
// here takes effect at the latest when the old release is gone, and an operator's change lasts until that value is edited.
func (s *Service) DeclareQueue(queue string, settings QueueSettings) {
	s.register(&s.declarations, subject("queue", queue), part{run: func(r *serviceRun) error {
		return r.declarer().declareQueue(queue, settings)
	}})
}

// DeclarePool is like [Service.DeclareQueue], with the arguments of [Client.CreatePool].
func (s *Service) DeclarePool(pool string, shards int, settings PoolSettings) {
	s.register(&s.declarations, subject("pool", pool), part{shards: shards,
		run: func(r *serviceRun) error { return r.declarer().declarePool(pool, shards, settings) }})
}

func (s *Service) register(parts *map[string]part, subject string, added part) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(parts, subject, added)
}

// add needs the mutex.
func (s *Service) add(parts *map[string]part, subject string, added part) {
	switch {
	case s.latest.isRunning():
		panic("conclave: the service is running, so it is too late to register " + subject)
	case (*parts)[subject].run != nil:
		panic("conclave: " + subject + " is registered twice")
	case *parts == nil:
		*parts = map[string]part{}
	}
	(*parts)[subject] = added
}

// wrap returns what makes the function for one run.
func wrap[T any, F func(context.Context, T) error](function F, describe func(T) Job) func(*serviceRun) F {
	if function == nil {
		panic("conclave: a service's function is nil")
	}
	return func(r *serviceRun) F {
		return func(ctx context.Context, work T) error {
			return r.call(ctx, describe(work), func(ctx context.Context) error { return function(ctx, work) })
		}
	}
}

// Run runs the service until SIGTERM, SIGINT, the end of ctx or a refusal, and returns as [Service.Stop] does. A second
// signal ends the process. The functions' contexts have the values of ctx.
func (s *Service) Run(ctx context.Context) error {
	signals := make(chan os.Signal, 2)
	ossignal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	defer ossignal.Stop(signals)
	r, err := s.start(ctx)
	if err != nil {
		return err
	}
	var firstAt time.Time
	for {
		select {
		case <-r.ended:
			return r.err()
		case received := <-signals:
			if firstAt.IsZero() {
				firstAt = time.Now()
				r.requestStop()
			} else if time.Since(firstAt) > echoTime {
				// The default action would do nothing in a container's first process.
				os.Exit(128 + int(received.(syscall.Signal)))
			}
		}
	}
}

// Start starts the service in the background, without waiting for the cluster. It leaves the signals alone.
func (s *Service) Start() error {
	_, err := s.start(context.Background())
	return err
}

func (s *Service) start(ctx context.Context) (*serviceRun, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest.isRunning() {
		return nil, invalid("the service is already running")
	}
	if len(s.functions) == 0 {
		return nil, invalid("the service has nothing to do: register a function with Work, Serve, Lead, Cron or TypedJob.Handle first")
	}
	if err := firstError(checkRange("Grace", s.Grace, 0, limits.TTLMax), checkRange("Keep", s.Keep, 0, limits.PoolRejoinMax),
		s.checkJobs()); err != nil {
		return nil, err
	}
	if s.client == nil || s.latest != nil {
		if err := s.connect(); err != nil {
			return nil, err
		}
	}
	r := &serviceRun{client: s.client, around: s.Around, values: context.WithoutCancel(ctx), ended: make(chan struct{})}
	r.active, r.requestStop = context.WithCancel(ctx)
	r.handingOver, r.endHandOver = context.WithCancelCause(r.values)
	r.launchAll(maps.Clone(s.declarations), s.functions)
	go r.supervise(cmp.Or(s.Grace, defaultGrace), s.Keep)
	s.latest = r
	return r, nil
}

// Client returns the service's client, for keys, tasks and routers. It can be called before the start, once Config is set,
// and fails only if that is invalid. The service closes the client when it stops, and makes a new one if it starts again.
func (s *Service) Client() (*Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == nil {
		if err := s.connect(); err != nil {
			return nil, err
		}
	}
	return s.client, nil
}

// connect needs the mutex.
func (s *Service) connect() error {
	client, err := Connect(s.Config)
	if err != nil {
		return err
	}
	client.onRegistered = func(kind, name string) {
		if r := s.latestRun(); r != nil {
			r.readiness.onAccepted(subject(kind, name))
		}
	}
	s.client = client
	return nil
}

// Stop resigns, hands over the items and lets the tasks finish, all within the grace. The service can then start again.
//
// It returns the refusal that has ended the service, if one has. It fails with STILL_WORKING if a function has not
// returned, which keeps what it holds until it does. So the service's own functions write `go service.Stop()`.
func (s *Service) Stop() error {
	s.mu.Lock()
	r, client := s.latest, s.client
	if r == nil {
		s.client = nil
	}
	s.mu.Unlock()
	if r == nil && client != nil {
		return client.Close()
	} else if r == nil {
		return nil
	}
	r.requestStop()
	<-r.ended
	return r.err()
}

// Health is nil from the start until the service stops or fails. It stays nil in an outage, which no restart would mend.
func (s *Service) Health() error {
	stopped := newError(ErrRejected, "CLIENT_CLOSED", "the service is not running")
	switch r := s.latestRun(); {
	case r == nil:
		return stopped
	case r.active.Err() != nil:
		return firstError(r.err(), stopped)
	}
	return nil
}

// Ready is nil once all parts are declared and registered, until the service stops or fails. It needs no term, item or
// task, and an outage does not take it back.
//
// A release that fails every item is not ready: that is while three different items of a pool have failed,
// and none has yet been served for ten seconds. A service is also not ready while its worker owns items, and has yet to
// prepare the first. The service goes on serving meanwhile.
func (s *Service) Ready() error {
	if err := s.Health(); err != nil {
		return err
	}
	if awaited := s.latestRun().readiness.missing(); awaited != "" {
		return newError(ErrNotApplied, "NOT_YET", "the service is not ready, and waits for %s", awaited)
	}
	return s.latestRun().readiness.failingPool()
}

// WaitReady waits until [Service.Ready] is nil, also for a first start on another goroutine. It fails if ctx or the
// service ends first.
func (s *Service) WaitReady(ctx context.Context) error {
	for {
		if r := s.latestRun(); r != nil && r.active.Err() != nil {
			return s.Ready()
		}
		err := s.Ready()
		if err == nil {
			return nil
		}
		if !transport.Sleep(ctx, readyInterval) {
			return interruption(ctx, ErrNotApplied).during(err.Error())
		}
	}
}

func (s *Service) latestRun() *serviceRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest
}
