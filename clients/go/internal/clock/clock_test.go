package clock

import (
	"testing"
	"time"
)

func TestTheLargerStepCounts(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	var c largerOf
	for _, step := range []struct {
		what                  string
		monotonic, wall, want time.Duration
	}{
		{"both advance", 1 * s, 1 * s, 1 * s},
		{"the machine is suspended", 2 * s, 100 * s, 100 * s},
		{"the wall clock is set back", 3 * s, 10 * s, 101 * s},
		{"it is suspended again", 3 * s, 30 * s, 121 * s},
		{"the readings are a little apart", 4 * s, 31*s + ms, 122 * s},
	} {
		if got := c.read(func() (_, _ time.Duration) { return step.monotonic, step.wall }); got != step.want {
			t.Errorf("%s: got %v, want %v", step.what, got, step.want)
		}
	}
}
