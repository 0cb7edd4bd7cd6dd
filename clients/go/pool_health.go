package conclave

import (
	"sync"
	"time"
)

const (
	// A worker that has failed this many different items makes its service unready, unless an item has lasted.
	// The servers probe a worker only after as many failures, so with fewer it might never recover.
	failedItemsMax = 3
	// An item has lasted when its function has run this long.
	itemLastsAfter = 10 * time.Second
)

// poolHealth tells a release that fails every item from one that meets some bad items, or a broken database later on.
type poolHealth struct {
	pool string

	mu        sync.Mutex
	failed    map[string]bool
	lastError string
	hasLasted bool

	preparing   int // the owned items that wait for Prepare
	hasPrepared bool
}

func (h *poolHealth) onFailed(item string, failure error) {
	text := "its function returned while it still owned the item"
	if failure != nil {
		text = errorOf(failure)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failed == nil {
		h.failed = map[string]bool{}
	}
	if h.lastError = item + ": " + text; len(h.failed) < failedItemsMax {
		h.failed[item] = true
	}
}

func (h *poolHealth) addPreparing(change int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.preparing += change
}

func (h *poolHealth) onPrepared() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasPrepared = true
}

func (h *poolHealth) onLasted() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasLasted = true
}

func (h *poolHealth) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.hasLasted && len(h.failed) >= failedItemsMax {
		return newError(ErrNotApplied, "NOT_YET", "the service is not ready, because items of %s have failed and none has lasted %v; last %s",
			subject("pool", h.pool), itemLastsAfter, h.lastError)
	}
	// An owned item has no prepare timeout, so a release that hangs would otherwise replace every replica that keeps its items.
	if h.preparing > 0 && !h.hasPrepared {
		return newError(ErrNotApplied, "NOT_YET", "the service is not ready, and waits for its first item of %s to be prepared",
			subject("pool", h.pool))
	}
	return nil
}
