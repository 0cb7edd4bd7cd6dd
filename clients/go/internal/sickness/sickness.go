// Package sickness makes the programs of the repository's tests unwell, as clients/conformance/README.md describes.
package sickness

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"conclave.example/conclave"
)

// A Patient is safe for concurrent use.
type Patient struct {
	mu           sync.Mutex
	changed      *sync.Cond
	has          map[string]bool
	executor     context.Context
	stopExecutor context.CancelFunc
}

func NewPatient() *Patient {
	p := &Patient{has: map[string]bool{}}
	p.changed = sync.NewCond(&p.mu)
	p.executor, p.stopExecutor = context.WithCancel(context.Background())
	return p
}

// Sicken reports whether a Go program can have this sickness.
func (p *Patient) Sicken(client *conclave.Client, how string) bool {
	p.mu.Lock()
	switch how {
	case "log", "callback", "throwing":
		p.has[how] = true
	case "executor":
		p.stopExecutor()
		p.executor, p.stopExecutor = context.WithCancel(context.Background())
	default:
		p.mu.Unlock()
		return false
	}
	p.mu.Unlock()
	if how == "callback" {
		p.blockInWatch(client)
	}
	return true
}

func (p *Patient) Heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.has)
	p.changed.Broadcast()
}

// Executor returns the context for Work and Serve, which the sickness "executor" ends.
func (p *Patient) Executor() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.executor
}

// Callback blocks while the patient has the sickness "callback".
func (p *Patient) Callback() { p.suffer("callback") }

// suffer blocks while the patient has the sickness, and reports whether it has the sickness "throwing".
func (p *Patient) suffer(how string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.has[how] {
		p.changed.Wait()
	}
	return p.has["throwing"]
}

// blockInWatch does not wait long for the first view, because the cluster may be out of reach.
func (p *Patient) blockInWatch(client *conclave.Client) {
	entered := make(chan struct{})
	go client.WatchGroup(context.Background(), "sickness")(func(conclave.View, error) bool {
		close(entered)
		p.Callback()
		return false
	})
	select {
	case <-entered:
	case <-time.After(2 * time.Second):
	}
}

// LogHandler writes all levels to the standard error, unless it blocks or panics.
func (p *Patient) LogHandler() slog.Handler {
	return handler{slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}), p}
}

type handler struct {
	slog.Handler
	patient *Patient
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.patient}
}

func (h handler) Handle(ctx context.Context, record slog.Record) error {
	if h.patient.suffer("log") {
		panic("the log handler is sick")
	}
	return h.Handler.Handle(ctx, record)
}
