package core

import (
	"math"
	"time"

	"conclave.example/conclave/internal/limits"
)

const (
	prefetchSpan          = 20 * time.Millisecond
	prefetchPerHandlerMax = 3
)

// TasksAhead returns how many tasks a worker should have beyond one for each handler: about as many as it finishes in
// prefetchSpan. Each change is a write, so the number moves in whole tasks per handler, and falls only when it is clearly too high.
func TasksAhead(handlers, present int, done int64, within time.Duration) int {
	inSpan := float64(done) * float64(prefetchSpan) / float64(max(within, prefetchSpan))
	wanted := min(handlers*int(min(math.Round(inSpan/float64(handlers)), prefetchPerHandlerMax)), limits.TasksPerWorkerMax-handlers)
	if 3*inSpan >= float64(present) {
		return max(wanted, present)
	}
	return wanted
}
