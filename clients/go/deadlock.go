package conclave

import (
	"context"
	"slices"
	"sync"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/core"
)

// Another worker gets this long to come and start a task for which all slots of this one wait. One that is there may only be busy.
const (
	deadlockAfter             = 15 * time.Second
	deadlockAfterBesideOthers = 5 * time.Minute
)

// resultWaits has the waits of a worker's tasks for results from that worker's own queues.
type resultWaits struct {
	mu      sync.Mutex
	byTask  map[*Task]int
	movedAt clock.Instant // when a wait last began or ended, or found that its task needs no slot here

	sawOthersAt clock.Instant // when an awaited queue last had another worker
}

// A resultWait is nil if it cannot be part of a deadlock.
type resultWait struct {
	*resultWaits
	waiter   *Task
	query    resultQuery
	wasStuck bool
}

func beginResultWait(ctx context.Context, query resultQuery) *resultWait {
	task := TaskOf(ctx)
	if task == nil || task.consumer == nil || !slices.Contains(task.consumer.queues, query.queue) {
		return nil
	}
	w := &resultWait{resultWaits: &task.consumer.waits, waiter: task, query: query}
	w.count(1)
	return w
}

func (w *resultWait) end() { w.count(-1) }

// onOutage starts the time anew, because nobody can start a task meanwhile.
func (w *resultWait) onOutage() { w.count(0) }

func (w *resultWait) count(change int) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.movedAt = clock.Now(); w.byTask == nil {
		w.byTask = map[*Task]int{}
	}
	if w.byTask[w.waiter] += change; w.byTask[w.waiter] == 0 {
		delete(w.byTask, w.waiter)
	}
}

// check takes the newest state of the awaited task. It fails only one wait, which frees a slot for the others.
func (w *resultWait) check(awaited taskAnswer) error {
	if w == nil {
		return nil
	}
	wasStuck := w.wasStuck
	w.wasStuck = w.needsSlot(awaited)
	w.mu.Lock()
	defer w.mu.Unlock()
	if !wasStuck || !w.wasStuck {
		w.movedAt = clock.Now()
	}
	if awaited.Workers > 1 {
		w.sawOthersAt = clock.Now()
	}
	// In a deploy, the replacement of a worker that has just left needs its time too.
	if now := clock.Now(); now-max(w.movedAt, w.sawOthersAt) < deadlockAfter && now-w.movedAt < deadlockAfterBesideOthers {
		return nil
	}
	w.movedAt = clock.Now()
	slots := 0
	for task := range w.byTask {
		if task.ctx.Err() == nil { // A goroutine that has outlived its task has no slot.
			slots++
		}
	}
	if slots < w.waiter.consumer.atOnce {
		return nil
	}
	return newError(ErrRejected, "RESULT_WAIT_DEADLOCK", "RESULT_WAIT_DEADLOCK: %q waits for %q, which cannot start because all slots "+
		"of their worker wait. Use EnqueueAfter, or give the awaited job its own AtOnce", w.waiter.Queue, w.query.queue)
}

// needsSlot is also true for a task that this worker has only fetched ahead.
func (w *resultWait) needsSlot(awaited taskAnswer) bool {
	if awaited.State != TaskRunning {
		return awaited.State == "" || awaited.State == TaskWaiting
	}
	s := w.waiter.consumer.worker.currentShift()
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[core.Assignment{Source: w.query.queue, Name: w.query.task, Token: int64(awaited.Token)}]
	return j != nil && j.grant == nil
}
