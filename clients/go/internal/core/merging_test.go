package core

import (
	"reflect"
	"testing"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

func TestAMergedEnqueueIsRepeatedUntilItsLastCallerHasGone(t *testing.T) {
	var o Operations
	first, second := o.SubmitUnnamed(&wire.Enqueue{}), o.SubmitUnnamed(&wire.Enqueue{})
	o.takeDue(0)
	freed := o.Drop(first)
	if o.onDetached(); freed != 0 || len(o.takeDue(0)) != 1 {
		t.Error("it was dropped while a caller still waits")
	}
	freed = o.Drop(second)
	if o.onDetached(); freed != 1 || len(o.takeDue(0)) != 0 {
		t.Error("it is kept although nobody waits")
	}
}

func TestADroppedPartIsNotSentSinglyAfterARefusal(t *testing.T) {
	var o Operations
	first, second := o.SubmitUnnamed(&wire.Enqueue{}), o.SubmitUnnamed(&wire.Enqueue{})
	o.takeDue(0)
	o.Drop(first)
	o.onRefused(0, 1, "INVALID_REQUEST", "")
	if due := o.takeDue(0); len(due) != 1 || due[0].Body != second.Body {
		t.Errorf("it sends %+v", due)
	}
}

func TestGatheredCompletionsGoSinglyIfTheNextAttachForbidsMerging(t *testing.T) {
	o := Operations{mayMergeDone: true}
	o.SubmitDone(&wire.Done{})
	o.SubmitDone(&wire.Done{})
	o.mayMergeDone = false
	if due := o.takeDue(0); len(due) != 2 {
		t.Errorf("it sends %+v", due)
	}
}

func TestCompletionsAreMergedWithTheirResultsUpToTheLimit(t *testing.T) {
	o := Operations{mayMergeDone: true}
	result := make([]byte, limits.MergedBytesMax/3)
	o.SubmitDone(&wire.Done{Result: make([]byte, limits.MergedBytesMax/2)})
	o.SubmitDone(&wire.Done{Task: "a", Token: 3, Result: result})
	o.SubmitDone(&wire.Done{Task: "b", Token: 4, ResultTooLarge: true})
	o.SubmitDone(&wire.Done{Task: "c", Token: 5, Result: result})
	o.SubmitDone(&wire.Done{Task: "d", Token: 6, Result: result})
	want := &wire.DoneMany{Tasks: []wire.DoneTask{{Task: "a", Token: 3, Result: result}, {Task: "b", Token: 4, ResultTooLarge: true},
		{Task: "c", Token: 5, Result: result}}}
	if due := o.takeDue(0); len(due) != 3 || !reflect.DeepEqual(due[1].Body, want) {
		t.Errorf("it sends %+v", due)
	}
}

func TestAMergedCompletionSaysWhichTaskRunsAgain(t *testing.T) {
	o := Operations{mayMergeDone: true}
	o.SubmitDone(&wire.Done{})
	o.SubmitDone(&wire.Done{})
	o.takeDue(0)
	o.OnAnswer(1, wire.Answer{Revision: 7, Results: []string{"TASK_RUNS_AGAIN", "TASK_DONE"}})
	events := o.TakeEvents()
	if first, second := events[0].(Ended).Answer, events[1].(Ended).Answer; !first.Again || second.Again || second.Revision != 7 {
		t.Errorf("the answers are %+v and %+v", first, second)
	}
}

func TestCompletionsThatWaitForTheirRetryHoldUpNoOthers(t *testing.T) {
	o := Operations{mayMergeDone: true}
	for range limits.MergedDonesUnderWay {
		o.SubmitDone(&wire.Done{})
		o.takeDue(0)
	}
	o.onRefused(0, 1, "NO_QUORUM", "")
	if o.SubmitDone(&wire.Done{}); len(o.takeDue(0)) != 1 {
		t.Error("it is held up")
	}
}
