package conclave

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
)

// readiness knows the declarations, workers and candidates of a service that the cluster has yet to accept, and how
// its pools fare.
type readiness struct {
	logger  *slog.Logger
	mu      sync.Mutex
	awaited map[string]bool
	pools   []*poolHealth
}

func (r *readiness) healthOf(pool string) *poolHealth {
	r.mu.Lock()
	defer r.mu.Unlock()
	health := &poolHealth{pool: pool}
	r.pools = append(r.pools, health)
	return health
}

func (r *readiness) failingPool() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, pool := range r.pools {
		if err := pool.err(); err != nil {
			return err
		}
	}
	return nil
}

func (r *readiness) onAccepted(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.awaited[what] && len(r.awaited) == 1 {
		r.logger.Info("Conclave: the service is ready")
	}
	delete(r.awaited, what)
}

func (r *readiness) missing() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Keys(r.awaited)), ", ")
}
