package core

import (
	"testing"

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
