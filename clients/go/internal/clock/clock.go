// Package clock measures the deadlines of sessions. Its time goes on while the machine is suspended, so a process
// that sleeps past a deadline notices that when it wakes.
package clock

import (
	"math"
	"sync"
	"time"
)

// An Instant is the time since an arbitrary start.
type Instant = time.Duration

// Never is later than every reading of the clock.
const Never Instant = math.MaxInt64

// largerOf serves systems whose monotonic clock may stand still in a suspend, while their wall clock may be set back.
// From each reading to the next, it advances by the larger of the two. Running fast only ends work early.
type largerOf struct {
	mu              sync.Mutex
	now             Instant
	monotonic, wall time.Duration // the readings that belong to now
}

// The two clocks are not read at the same moment. Taking the larger of every step would add up that noise.
const noiseMax = 10 * time.Millisecond

func (c *largerOf) read(both func() (monotonic, wall time.Duration)) Instant {
	c.mu.Lock()
	defer c.mu.Unlock()
	monotonic, wall := both()
	step := monotonic - c.monotonic
	if wallStep := wall - c.wall; wallStep > step+noiseMax {
		step = wallStep
	}
	c.now, c.monotonic, c.wall = c.now+step, monotonic, wall
	return c.now
}
