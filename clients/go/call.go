package conclave

import (
	"bytes"
	"maps"
	"slices"
	"strings"
)

const taskBytesMax = 64 << 10

// A Call is a task with its queue and its options, which is not enqueued yet. [TypedJob.Call] makes one without a client,
// and a plain queue takes a literal. JSON carries it, for example through an outbox.
type Call struct {
	Queue   string
	Value   []byte
	Options JobOptions

	workersKeepResults bool // Its job declares KeepResult.
}

// Equal reports whether both have the same queue, value and options.
func (c Call) Equal(other Call) bool {
	a, b := c.Options, other.Options
	return c.Queue == other.Queue && bytes.Equal(c.Value, other.Value) && a.Name == b.Name && a.Prefix == b.Prefix &&
		maps.Equal(a.Headers, b.Headers) && a.Delay == b.Delay && a.At.Equal(b.At) && a.IfAbsent == b.IfAbsent &&
		a.UniqueFor == b.UniqueFor && slices.Equal(a.After, b.After) && a.AfterFailures == b.AfterFailures
}

// Key returns QUEUE/NAME. A [Txn] that puts Value there enqueues the call, if the queue has the setting Open. A put can
// honour no other option, so this fails unless the call has a name and nothing else.
func (c Call) Key() (string, error) {
	if c.Options.Name == "" || !c.hasOnly(JobOptions{Name: c.Options.Name}) {
		return "", invalid("a call of %q that is put as a key needs a Name, and can have no other option", c.Queue)
	}
	return c.Queue + "/" + c.Options.Name, nil
}

// Schedule returns the settings with which [Client.CreateSchedule] has the cluster make the call. It fails if that has options.
func (c Call) Schedule(expression string) (ScheduleSettings, error) {
	if !c.hasOnly(JobOptions{}) {
		return ScheduleSettings{}, invalid("a schedule names and times its runs itself, so its call of %q can have no options", c.Queue)
	}
	return ScheduleSettings{Expression: expression, Queue: c.Queue, Value: c.Value}, nil
}

func (c Call) hasOnly(options JobOptions) bool {
	return c.Equal(Call{Queue: c.Queue, Value: c.Value, Options: options})
}

func (c Call) split() (NewTask, enqueueOptions, error) {
	o := c.Options
	delay, err := o.delay()
	return NewTask{Value: c.Value, Name: o.Name, Prefix: o.Prefix, Delay: delay, Headers: o.Headers},
		enqueueOptions{ifAbsent: o.IfAbsent, uniqueFor: o.UniqueFor, after: o.After, afterFailures: o.AfterFailures}, err
}

// checked also makes the checks that a single enqueue leaves to the server, whose refusal would come after other parts.
func (c Call) checked() (NewTask, enqueueOptions, error) {
	task, options, err := c.split()
	switch {
	case c.Queue == "":
		err = newError(ErrRejected, "INVALID_NAME", "a call needs a queue")
	case strings.Contains(task.Name+task.Prefix, "/"):
		err = newError(ErrRejected, "INVALID_NAME", "a task's name has no slash: %.60q", task.Name+task.Prefix)
	case len(c.Value) > taskBytesMax:
		err = newError(ErrRejected, "INVALID_REQUEST", "a task has at most 64 KiB, and one for %q has %d bytes", c.Queue, len(c.Value))
	}
	return task, options, firstError(err, options.check(c.Queue, []NewTask{task}))
}
