package conclave

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

// A bulk enqueue sends to this many queues at a time. The parts of one queue follow each other, which keeps their order.
const queuesInFlightMax = 8

// EnqueueAll adds any number of calls, for any queues, and returns their outcomes in the given order. It checks all before
// it sends any. It sends them in parts, so some may be enqueued despite an error. The others then have an empty Result.
func (s Store) EnqueueAll(ctx context.Context, calls []Call) ([]Enqueued, error) {
	if s.client == nil {
		return nil, noClient()
	}
	b := s.newBulk(ctx, false)
	firstCount := takeCounts(uint32(len(calls)))
	for i, call := range calls {
		if err := b.add(call, randomName("", firstCount+uint32(i)), nil); err != nil {
			return nil, err
		}
	}
	err := b.send(ctx)
	return b.results, afterSome(err, b.done.Load())
}

// A bulk has the encoded parts of an enqueue of any size.
type bulk struct {
	Store
	isFamily bool
	injected map[string]string
	parts    map[string][]*bulkPart // by queue
	results  []Enqueued
	done     atomic.Int64
}

type bulkPart struct {
	*wire.EnqueueMany
	places []int // of its tasks in the results
	bytes  int
	awaits bool
}

func (s Store) newBulk(ctx context.Context, isFamily bool) *bulk {
	return &bulk{Store: s, isFamily: isFamily, injected: s.client.hook.headers(ctx), parts: map[string][]*bulkPart{}}
}

// add gives a call without a name its prefix and the suffix.
func (b *bulk) add(call Call, suffix string, children []wire.Awaited) error {
	task, options, err := call.checked()
	if task.Name == "" {
		task.Name = task.Prefix + suffix
	}
	if err := firstError(err, checkNames(task.Name)); err != nil {
		return err
	}
	listed, err := b.wireTask(call.Queue, task, b.injected, options, children)
	if err != nil {
		return err
	}
	size, parts := len(listed.Payload)+afterBytes(listed.After), b.parts[call.Queue]
	if len(parts) == 0 || !parts[len(parts)-1].takes(call, size) {
		parts = append(parts, &bulkPart{EnqueueMany: b.wireEnqueue(call.Queue, nil, options)})
		b.parts[call.Queue] = parts
	}
	p := parts[len(parts)-1]
	p.Tasks, p.places = append(p.Tasks, listed), append(p.places, len(b.results))
	p.bytes, p.awaits = p.bytes+size, p.awaits || listed.After != nil
	b.results = append(b.results, Enqueued{Name: task.Name})
	return nil
}

func (p *bulkPart) takes(call Call, size int) bool {
	o := call.Options
	return len(p.Tasks) < limits.TasksPerEnqueueMax && p.bytes+size <= limits.EnqueueBytesMax &&
		p.IfAbsent == o.IfAbsent && int64(p.UniqueForMs) == wire.Milliseconds(o.UniqueFor) &&
		(o.Name == "" || !slices.ContainsFunc(p.Tasks, func(task wire.NewTask) bool { return task.Task == o.Name }))
}

// send begins no further part after a failure.
func (b *bulk) send(ctx context.Context) error {
	var failure atomic.Pointer[error]
	var senders sync.WaitGroup
	room := make(chan struct{}, queuesInFlightMax)
	for _, parts := range b.parts {
		room <- struct{}{}
		senders.Add(1)
		go func() {
			defer func() { <-room; senders.Done() }()
			for i := 0; i < len(parts) && failure.Load() == nil; i++ {
				if err := b.sendPart(ctx, parts[i]); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		}()
	}
	if senders.Wait(); failure.Load() != nil {
		return *failure.Load()
	}
	return nil
}

func (b *bulk) sendPart(ctx context.Context, p *bulkPart) error {
	answer, err := b.sendEnqueue(ctx, enqueueKind(b.isFamily || p.awaits), p.EnqueueMany)
	if err != nil {
		return err
	}
	for i, place := range p.places {
		if b.results[place].Result = Added; i < len(answer.Results) {
			b.results[place].Result = EnqueueResult(answer.Results[i])
		}
	}
	b.done.Add(int64(len(p.places)))
	return nil
}

// afterSome keeps an error from saying that a call had no effect, when some of its parts had.
func afterSome(err error, done int64) error {
	failure := asError(err)
	if failure == nil || done == 0 {
		return err
	}
	halfDone := newError(failure.Kind, failure.Reason, "%s; at least %d tasks of earlier parts are enqueued", failure.Message, done)
	if halfDone.cause = failure.cause; failure.Is(ErrNotApplied) {
		halfDone.Kind = ErrUnknown
	}
	return halfDone
}
