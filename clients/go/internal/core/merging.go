package core

import (
	"cmp"
	"slices"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/wire"
)

// Enqueues that are ready together share one operation, and so one entry of the log. Each of these parts keeps its own
// outcome: after a refusal they go singly, but never while an attempt is in doubt, which could add their tasks twice.
const (
	// While this many are under way, further enqueues gather until one is answered. No timer is involved.
	mergesUnderWayMax = 4
	// A server takes a command of 16 KiB for a bulk write, which waits behind others. This also keeps it below 128 tasks.
	mergedBytesMax    = 15 << 10
	taskOverheadBytes = 128
)

// SubmitMergeable starts an enqueue whose task has a random name, so that it has nothing to do with any other.
func (o *Operations) SubmitMergeable(task *wire.Enqueue) *Operation {
	// The command has the task's key in a guard and in a put.
	size := len(task.Payload) + 2*(len(task.Queue)+len(task.Task)) + taskOverheadBytes
	if o.hasEnded || size > mergedBytesMax/2 {
		return o.Submit("enqueue", task)
	}
	if o.gatheredBytes+size > mergedBytesMax {
		o.lineUpGathered()
	}
	op := &Operation{Request: Request{Kind: "enqueue", Body: task}, mergedBytes: size}
	o.gathered, o.gatheredBytes = append(o.gathered, op), o.gatheredBytes+size
	return op
}

func (op *Operation) task() *wire.Enqueue { return op.Body.(*wire.Enqueue) }

func (o *Operations) hasRoomForMerge() bool {
	underWay := 0
	for _, op := range o.unanswered {
		if op.mergedBytes > 0 {
			underWay++
		}
	}
	return underWay < mergesUnderWayMax
}

func (o *Operations) lineUpGathered() {
	slices.SortStableFunc(o.gathered, func(a, b *Operation) int { return cmp.Compare(a.task().Queue, b.task().Queue) })
	o.unnumbered, o.gathered, o.gatheredBytes = append(o.unnumbered, o.gathered...), nil, 0
}

// withFollowers returns the operation, or one that also has the enqueues behind it. They are merged only as they are sent,
// so that each can be abandoned until then.
func (o *Operations) withFollowers(first *Operation) *Operation {
	size := first.mergedBytes
	if size == 0 {
		return first
	}
	parts, queue := []*Operation{first}, first.task().Queue
	for len(o.unnumbered) > 0 {
		next := o.unnumbered[0]
		if next.mergedBytes == 0 || next.task().Queue != queue || size+next.mergedBytes > mergedBytesMax {
			break
		}
		if takeFirst(&o.unnumbered); next.Stage == Ready {
			parts, size = append(parts, next), size+next.mergedBytes
		}
	}
	if len(parts) == 1 {
		return first
	}
	tasks := make([]wire.NewTask, len(parts))
	for i, part := range parts {
		task := part.task()
		part.Stage, tasks[i] = Sent, wire.NewTask{Task: task.Task, Payload: task.Payload, DelayMs: task.DelayMs}
	}
	whole := &Operation{Request: Request{Kind: "enqueue_many", Body: &wire.EnqueueMany{Queue: queue, Tasks: tasks}}, parts: parts, mergedBytes: size}
	for _, part := range parts {
		part.whole = whole
	}
	return whole
}

// split follows a refusal, of which one task may be the cause, or the server's age.
func (o *Operations) split(now clock.Instant, merged *Operation, reason, message string) {
	o.unanswered = without(o.unanswered, merged)
	for _, part := range merged.parts {
		if part.whole = nil; part.Stage == Finished {
			continue
		}
		if part.Stage, part.mergedBytes = Ready, 0; reasons.IsTransient(reason) {
			part.RefusalReason, part.RefusalMessage = reason, message
			o.rest(now, part)
		} else {
			o.lineUp(part)
		}
	}
}

func (o *Operations) reportParts(ended Ended) {
	results := ended.Answer.Results
	for i, part := range ended.Operation.parts {
		part.Stage, ended.Operation = Finished, part
		ended.Answer.Results = results[min(i, len(results)):min(i+1, len(results))]
		o.report(ended)
	}
}
