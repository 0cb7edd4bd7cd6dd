// Package logbuffer keeps the application's log handler off the library's goroutines. That handler may block, as on a
// full pipe, or panic, and neither may delay a renewal or the end of work.
package logbuffer

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// This many lines wait for the handler at most, besides those that are being handed to it. Further ones are counted.
const linesMax = 1000

// A Buffer passes lines on in their order, from a goroutine that exists only while there are any.
type Buffer struct {
	target slog.Handler

	mu      sync.Mutex
	waiting []slog.Record
	dropped int
	emptied chan struct{} // It is nil while no goroutine delivers.
}

func New(target slog.Handler) *Buffer { return &Buffer{target: target} }

// Logger returns a logger that never calls the application's code. It does not support groups.
func (b *Buffer) Logger() *slog.Logger { return slog.New(handler{buffer: b}) }

// Flush waits until all lines are delivered, or the time is up.
func (b *Buffer) Flush(limit time.Duration) {
	b.mu.Lock()
	emptied := b.emptied
	b.mu.Unlock()
	if emptied != nil {
		select {
		case <-emptied:
		case <-time.After(limit):
		}
	}
}

func (b *Buffer) add(line slog.Record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == linesMax {
		b.dropped++
		return
	}
	b.waiting = append(b.waiting, line)
	if b.emptied == nil {
		b.emptied = make(chan struct{})
		go b.deliverAll()
	}
}

func (b *Buffer) deliverAll() {
	for lines := b.take(); lines != nil; lines = b.take() {
		for _, line := range lines {
			b.deliver(line)
		}
	}
}

// take returns nil if nothing waits. The next line then starts a new goroutine.
func (b *Buffer) take() []slog.Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	lines := b.waiting
	if b.dropped > 0 {
		notice := slog.NewRecord(time.Now(), slog.LevelWarn, "Conclave: log lines were dropped, because the log handler was too slow", 0)
		notice.Add("lines", b.dropped)
		lines = append(lines, notice)
	}
	if b.waiting, b.dropped = nil, 0; lines == nil {
		close(b.emptied)
		b.emptied = nil
	}
	return lines
}

// deliver uses a goroutine for each line, because a handler can also end its goroutine, as a test's Fatal does.
func (b *Buffer) deliver(line slog.Record) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		// There is nowhere to report a failure of the log.
		defer func() { _ = recover() }()
		if ctx := context.Background(); b.target.Enabled(ctx, line.Level) {
			_ = b.target.Handle(ctx, line)
		}
	}()
	<-ended
}

type handler struct {
	buffer *Buffer
	attrs  []slog.Attr
}

// Enabled leaves the decision to the delivery. The library logs only trouble, so few lines are made in vain.
func (handler) Enabled(context.Context, slog.Level) bool { return true }

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.buffer, slices.Concat(h.attrs, attrs)}
}

func (h handler) WithGroup(string) slog.Handler { return h }

func (h handler) Handle(_ context.Context, record slog.Record) error {
	line := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	line.AddAttrs(h.attrs...)
	record.Attrs(func(attr slog.Attr) bool {
		line.AddAttrs(attr)
		return true
	})
	h.buffer.add(line)
	return nil
}
