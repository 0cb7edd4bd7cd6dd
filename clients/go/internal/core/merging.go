package core

import (
	"cmp"
	"slices"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/wire"
)

// Enqueues that are ready together share one operation, and so one entry of the log, and completions do the same. Each of
// these parts keeps its own outcome: after a refusal they go singly, but never while an attempt is in doubt, because only
// the operation's number keeps them from taking effect twice.

// Each part counts this much beside its names and its value. That also keeps an operation below 128 tasks.
const partOverheadBytes = 128

// A gathering has the enqueues or the completions that wait until one of their kind is answered. No timer is involved.
type gathering struct {
	waiting []*Operation
	bytes   int
}

// A merging says how an operation may be merged. The zero value has it go alone.
type merging struct {
	gathering *gathering // that of its kind
	queue     string
	bytes     int // what it adds to the server's command
}

// SubmitUnnamed starts an enqueue whose task has a random name, so that it has nothing to do with any other.
func (o *Operations) SubmitUnnamed(task *wire.Enqueue) *Operation {
	// The command has the task's key in a guard and in a put.
	size := len(task.Payload) + 2*(len(task.Queue)+len(task.Task)) + partOverheadBytes
	return o.gather("enqueue", task, merging{&o.gatheredEnqueues, task.Queue, size})
}

// SubmitDone starts a completion.
func (o *Operations) SubmitDone(done *wire.Done) *Operation {
	if !o.mayMergeDone {
		return o.Submit("done", done)
	}
	// The command names the task in the guards, deletes and puts of its key, its owner and its result.
	size := len(done.Result) + 5*(len(done.Queue)+len(done.Task)) + partOverheadBytes
	return o.gather("done", done, merging{&o.gatheredDones, done.Queue, size})
}

func (o *Operations) gather(kind string, body any, m merging) *Operation {
	if o.hasEnded || m.bytes > limits.MergedBytesMax/2 {
		return o.Submit(kind, body)
	}
	g := m.gathering
	if g.bytes+m.bytes > limits.MergedBytesMax {
		o.lineUpAll(g)
	}
	op := &Operation{Request: Request{Kind: kind, Body: body}, merging: m}
	g.waiting, g.bytes = append(g.waiting, op), g.bytes+m.bytes
	return op
}

func (o *Operations) gathered() []*Operation {
	return slices.Concat(o.gatheredDones.waiting, o.gatheredEnqueues.waiting)
}

func (o *Operations) lineUpGathered() {
	o.lineUpIfRoom(&o.gatheredDones, limits.MergedDonesUnderWay)
	o.lineUpIfRoom(&o.gatheredEnqueues, limits.MergedEnqueuesUnderWay)
}

func (o *Operations) lineUpIfRoom(g *gathering, underWayMax int) {
	if len(g.waiting) == 0 {
		return
	}
	underWay := 0
	for _, op := range o.unanswered {
		// One that waits for its retry would hold up the others for as long as it is refused.
		if op.merging.gathering == g && op.Stage == Sent {
			underWay++
		}
	}
	if underWay < underWayMax {
		o.lineUpAll(g)
	}
}

func (o *Operations) lineUpAll(g *gathering) {
	slices.SortStableFunc(g.waiting, func(a, b *Operation) int { return cmp.Compare(a.merging.queue, b.merging.queue) })
	for _, op := range g.waiting {
		o.lineUp(op)
	}
	clear(g.waiting)
	g.waiting, g.bytes = g.waiting[:0], 0
}

func (o *Operations) partsMax(g *gathering) int {
	switch {
	case g == &o.gatheredEnqueues:
		return limits.TasksPerEnqueueMax
	case g == &o.gatheredDones && o.mayMergeDone: // The session may have attached again since the parts were gathered.
		return limits.MergedDonesMax
	}
	return 1
}

// withFollowers returns the operation, or one that also has those behind it in its line. They are merged only as they are
// sent, so that each enqueue can be abandoned until then.
func (o *Operations) withFollowers(first *Operation, line *[]*Operation) *Operation {
	parts, sum := []*Operation{first}, first.merging
	for len(*line) > 0 && len(parts) < o.partsMax(sum.gathering) {
		next := (*line)[0].merging
		if next.gathering != sum.gathering || next.queue != sum.queue || sum.bytes+next.bytes > limits.MergedBytesMax {
			break
		}
		if part := takeFirst(line); part.Stage == Ready {
			parts, sum.bytes = append(parts, part), sum.bytes+next.bytes
		}
	}
	if len(parts) == 1 {
		return first
	}
	whole := &Operation{parts: slices.Clone(parts), merging: sum}
	if sum.gathering == &o.gatheredDones {
		whole.Request = doneMany(sum.queue, parts)
	} else {
		whole.Request = enqueueMany(sum.queue, parts)
	}
	for _, part := range parts {
		part.Stage, part.whole = Sent, whole
	}
	return whole
}

func enqueueMany(queue string, parts []*Operation) Request {
	tasks := make([]wire.NewTask, len(parts))
	for i, part := range parts {
		task := part.Body.(*wire.Enqueue)
		tasks[i] = wire.NewTask{Task: task.Task, Payload: task.Payload, DelayMs: task.DelayMs}
	}
	return Request{Kind: "enqueue_many", Body: &wire.EnqueueMany{Queue: queue, Tasks: tasks}}
}

func doneMany(queue string, parts []*Operation) Request {
	tasks := make([]wire.DoneTask, len(parts))
	for i, part := range parts {
		done := part.Body.(*wire.Done)
		tasks[i] = wire.DoneTask{Task: done.Task, Token: done.Token, Result: done.Result, ResultTooLarge: done.ResultTooLarge}
	}
	return Request{Kind: "done_many", Body: &wire.DoneMany{Queue: queue, Tasks: tasks}}
}

// split follows a refusal, of which one task may be the cause, or the server's age.
func (o *Operations) split(now clock.Instant, merged *Operation, reason, message string) {
	o.unanswered = without(o.unanswered, merged)
	for _, part := range merged.parts {
		if part.whole = nil; part.Stage == Finished {
			continue
		}
		if part.Stage, part.merging = Ready, (merging{}); reasons.IsTransient(reason) {
			part.RefusalReason, part.RefusalMessage = reason, message
			o.rest(now, part)
		} else {
			o.lineUp(part)
		}
	}
}

// reportParts ends each part as it would have ended alone.
func (o *Operations) reportParts(whole Ended) {
	results := whole.Answer.Results
	for i, part := range whole.Operation.parts {
		ended := whole
		part.Stage, ended.Operation = Finished, part
		ended.Answer.Results = results[min(i, len(results)):min(i+1, len(results))]
		ended.Answer.Again = slices.Contains(ended.Answer.Results, "TASK_RUNS_AGAIN")
		if slices.Contains(ended.Answer.Results, "TASK_NOT_OWNED") {
			ended = Ended{Operation: part, Outcome: Rejected, Reason: "NOT_OWNER", Message: "this worker no longer owns the task"}
		}
		o.report(ended)
	}
}
