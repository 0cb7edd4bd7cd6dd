package conclave

import (
	"cmp"
	"context"
	"iter"

	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

// Awaited is a task that the running one has waited for.
type Awaited[Result any] struct {
	Queue  string
	Name   string // For a task that has left no record, this is the name or prefix that was awaited.
	result Result
	err    error
}

// Result makes no call. Its errors are those of [JobHandle.Result]: TASK_DEAD, NO_TASK for a task that was cancelled or
// has left no record, RESULT_TOO_LARGE, RESULT_DROPPED and UNREADABLE. The first two need AfterFailures.
func (a Awaited[Result]) Result() (Result, error) { return a.result, a.err }

// An AwaitedOutcome stands for an awaited task in a test; see [TaskOptions].
type AwaitedOutcome struct {
	Queue  string // Without one, it belongs to whichever job asks.
	Name   string
	Result any   // of the job's type, or []byte for [Task.Awaited]
	Err    error // An [Error] stays as it is. Any other is the failure of a dead task.

	_ struct{}
}

// Awaited yields the tasks of this job that the running task has waited for, and reads them in pages. The children of
// [TypedJob.EnqueueAfter] with one Prefix come in the given order. ctx must stem from the task. An error ends the sequence.
func (j TypedJob[Args, Result]) Awaited(ctx context.Context) iter.Seq2[Awaited[Result], error] {
	return awaitedBy(ctx, TaskOf(ctx), j.Queue, func(q resultQuery, encoded []byte, err error) (Result, error) {
		return JobHandle[Result]{query: q}.decode(encoded, err)
	})
}

// Awaited is like [TypedJob.Awaited] for a plain handler, and yields the tasks of all queues.
func (t *Task) Awaited(ctx context.Context) iter.Seq2[Awaited[[]byte], error] {
	return awaitedBy(ctx, t, "", func(_ resultQuery, result []byte, err error) ([]byte, error) { return result, err })
}

func awaitedBy[Result any](ctx context.Context, task *Task, queue string,
	decode func(resultQuery, []byte, error) (Result, error)) iter.Seq2[Awaited[Result], error] {
	return func(yield func(Awaited[Result], error) bool) {
		if task == nil {
			yield(Awaited[Result]{}, invalid("Awaited needs the context of a running job, or of a task from MakeTask"))
			return
		}
		if g := task.orOfTest(); g.session == nil {
			yieldGiven(g.awaited, queue, yield)
			return
		}
		ctx, request := transport.WithClusterPin(ctx), wire.Fields{"queue": task.Queue, "task": task.Name(), "awaited_queue": queue}
		for {
			var page struct {
				Outcomes []outcomeAnswer
				Cursor   []byte
			}
			if err := task.client.ask(ctx, "queue/outcomes", reading, request, &page); err != nil {
				yield(Awaited[Result]{}, err)
				return
			}
			for _, each := range page.Outcomes {
				query := resultQuery{queue: each.Queue, task: each.Task}
				encoded, err := each.result(query)
				result, err := decode(query, encoded, err)
				if !yield(Awaited[Result]{each.Queue, each.Task, result, err}, nil) {
					return
				}
			}
			if request["cursor"] = page.Cursor; len(page.Cursor) == 0 {
				return
			}
		}
	}
}

type outcomeAnswer struct {
	Queue, Task, Ending, Error string
	ResultState                ResultState `json:"result_state"`
	Result                     []byte
}

func (a outcomeAnswer) result(q resultQuery) ([]byte, error) {
	if state := TaskState(cmp.Or(a.Ending, "DONE")); state == TaskDone || state == TaskDead {
		return q.resultOf(taskAnswer{State: state, Error: a.Error, ResultState: a.ResultState, Result: a.Result})
	}
	return nil, newError(ErrRejected, "NO_TASK", "%s", a.Error)
}

func yieldGiven[Result any](given []AwaitedOutcome, queue string, yield func(Awaited[Result], error) bool) {
	for _, each := range given {
		if queue != "" && each.Queue != "" && each.Queue != queue {
			continue
		}
		result, fits := each.Result.(Result)
		awaited := Awaited[Result]{cmp.Or(each.Queue, queue), each.Name, result, each.Err}
		if each.Err != nil && asError(each.Err) == nil {
			query := resultQuery{queue: awaited.Queue, task: each.Name}
			_, awaited.err = query.resultOf(taskAnswer{State: TaskDead, Error: each.Err.Error()})
		} else if each.Result != nil && !fits {
			awaited.err = newError(ErrRejected, "UNREADABLE", "the test has given a result of the type %T, not %T", each.Result, result)
		}
		if !yield(awaited, nil) {
			return
		}
	}
}
