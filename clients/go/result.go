package conclave

import (
	"context"
	"errors"
	"time"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

const (
	// A server holds a wait until the end of the present round. All waits that are left then begin the next round together,
	// in a few batches, which frees the other connections for new callers.
	waitRound = time.Second
	// The next round begins this much later, when the last answers of the previous one have come.
	waitRoundGap = 50 * time.Millisecond
)

// A DeadTaskError has the last failure of a task whose result was asked for. Use [errors.As] on an error with the reason TASK_DEAD.
type DeadTaskError struct {
	Text       string // up to 256 bytes
	StackTrace string // up to 4 KiB; empty if the failure had none, or it was dropped
}

func (e *DeadTaskError) Error() string { return e.Text }

// TaskResult waits until the task is done, through outages and failovers, and returns its result. The queue needs the
// setting KeepResult. The [Reason] of an error says why there is no result:
//
//   - TASK_DEAD: its last attempt has failed; see [DeadTaskError].
//   - TASK_NOT_FINISHED: the deadline of ctx has passed. The task goes on, so you can ask again.
//   - NO_TASK: it never existed, was cancelled, or was done more than KeepResult ago.
//   - RESULT_TOO_LARGE, RESULT_DROPPED: it is done, but its result had more than 16 KiB, or the cluster was out of room.
//   - RESULTS_NOT_KEPT: the queue lacks the setting.
//   - RESULT_WAIT_DEADLOCK: ctx stems from a task, and for 15 seconds all slots of its worker have waited for tasks that
//     need one of those slots.
func (c *Client) TaskResult(ctx context.Context, queue, task string) ([]byte, error) {
	return resultQuery{client: c, queue: queue, task: task}.wait(ctx)
}

// PollTaskResult is like [Client.TaskResult], but fails with TASK_NOT_FINISHED instead of waiting.
func (c *Client) PollTaskResult(ctx context.Context, queue, task string) ([]byte, error) {
	return resultQuery{client: c, queue: queue, task: task}.poll(ctx)
}

type resultQuery struct {
	client      *Client
	queue, task string
	// The workers declare KeepResult, though perhaps none has started yet.
	workersKeepResults bool
}

func (q resultQuery) key() string { return q.queue + "/" + q.task }

func (q resultQuery) request() wire.Fields {
	return wire.Fields{"queue": q.queue, "task": q.task, "workers_keep_results": q.workersKeepResults}
}

func (q resultQuery) ask(ctx context.Context) (task taskAnswer, err error) {
	err = q.client.ask(ctx, "queue/outcome", reading, q.request(), &task)
	return task, err
}

func (q resultQuery) poll(ctx context.Context) ([]byte, error) {
	task, err := q.ask(ctx)
	if err != nil {
		return nil, err
	}
	return q.resultOf(task)
}

// wait lets only its ordinary calls judge a server and choose the next one, so a call that a server holds never counts as silence.
func (q resultQuery) wait(given context.Context) ([]byte, error) {
	ctx, cancel := q.client.untilClosed(given)
	defer cancel()
	watched := beginResultWait(given, q)
	defer watched.end()
	for {
		task, err := q.ask(ctx)
		if err != nil {
			watched.onOutage()
		} else if !task.isFinished() {
			task, err = q.waitAtServer(ctx, task, watched)
		}
		switch {
		case err == nil && task.isFinished():
			return q.resultOf(task)
		case err != nil && !errors.Is(err, ErrNotApplied) && !q.client.cluster.WaitsOut(Reason(err)):
			return nil, err
		case transport.Sleep(ctx, restartDelay):
		case given.Err() == nil:
			return nil, closedError()
		case err == nil && given.Err() == context.DeadlineExceeded:
			late := q.notFinished(task)
			late.cause = given.Err()
			return nil, late
		default:
			return nil, interruption(given, ErrNotApplied).during(q.client.caller.failover.Failures())
		}
	}
}

// waitAtServer returns the latest description when the task is finished, when ctx ends, and after any trouble.
// Its only error is a deadlock.
func (q resultQuery) waitAtServer(ctx context.Context, latest taskAnswer, watched *resultWait) (taskAnswer, error) {
	c, request := q.client, q.request()
	for {
		if err := watched.check(latest); err != nil {
			return latest, err
		}
		now := clock.Now()
		endsAt := now.Truncate(waitRound) + waitRound
		request["wait_ms"] = wire.Milliseconds(endsAt - now)
		// The call may have to wait a round for a connection.
		call := transport.Call{Path: "/v1/queue/outcome", Body: transport.Encode(request), Timeout: 2*waitRound + c.cluster.Timeout/3, IsHeld: true}
		var task taskAnswer
		if c.cluster.Post(ctx, c.caller.failover.Server(), call, &task) != nil {
			return latest, nil
		}
		if latest = task; task.isFinished() || !transport.Sleep(ctx, endsAt+waitRoundGap-clock.Now()) {
			return latest, nil
		}
	}
}

func (a taskAnswer) isFinished() bool { return a.State == TaskDone || a.State == TaskDead }

func (q resultQuery) notFinished(task taskAnswer) *Error {
	_, described := task.convert()
	err := newError(ErrNotApplied, "TASK_NOT_FINISHED", "the task %q has not finished; its state is %s", q.key(), described.State)
	if task.Error != "" {
		err.Message += ", and its last attempt has failed: " + task.Error
	}
	return err
}

func (q resultQuery) resultOf(task taskAnswer) ([]byte, error) {
	doneBut := func(reason, format string, arguments ...any) error {
		return newError(ErrRejected, reason, "the task %q is done, but "+format, append([]any{q.key()}, arguments...)...)
	}
	switch {
	case task.State == TaskDead:
		err := newError(ErrRejected, "TASK_DEAD", "the task %q is dead: %s", q.key(), task.Error)
		err.cause = &DeadTaskError{Text: task.Error, StackTrace: task.StackTrace}
		return nil, err
	case task.State != TaskDone:
		return nil, q.notFinished(task)
	case task.ResultState == ResultKept && task.ValuesHidden:
		return nil, doneBut("PERMISSION_DENIED", "this user may not read its result")
	case task.ResultState == ResultKept:
		return task.Result, nil
	case task.ResultState == ResultTooLarge:
		return nil, doneBut("RESULT_TOO_LARGE", "its result had more than %d bytes; store it elsewhere, and return its address",
			limits.TaskResultBytesMax)
	case task.ResultState == ResultDropped:
		return nil, doneBut("RESULT_DROPPED", "its result was dropped, because the cluster was out of room")
	}
	return nil, doneBut("RESULTS_NOT_KEPT", "only its name is remembered; the queue's setting KeepResult says how long a result is kept")
}
