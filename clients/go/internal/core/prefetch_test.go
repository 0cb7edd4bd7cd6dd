package core

import (
	"testing"
	"time"
)

func TestTasksAheadFollowTheRateWithinTheirLimits(t *testing.T) {
	for _, c := range []struct{ handlers, present, perSecond, want int }{
		{64, 0, 1000, 0}, {64, 0, 3200, 64}, {64, 0, 1e6, 192}, {900, 0, 1e6, 100}, {64, 192, 6400, 192}, {64, 192, 3000, 64}, {64, 64, 0, 0},
	} {
		if got := TasksAhead(c.handlers, c.present, int64(c.perSecond), time.Second); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
