//go:build !linux

package clock

import "time"

var (
	start  = time.Now()
	system largerOf
)

// Now advances by the larger of the monotonic and the wall time that have passed.
func Now() Instant {
	return system.read(func() (monotonic, wall time.Duration) {
		now := time.Now()
		return now.Sub(start), now.Round(0).Sub(start)
	})
}
