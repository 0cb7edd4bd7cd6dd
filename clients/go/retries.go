package conclave

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/transport"
)

// A long-running activity waits this long before it tries again.
const restartDelay = 500 * time.Millisecond

// isPermanent reports whether a long-running activity must end after the error.
func (c *Client) isPermanent(err error) bool {
	return errors.Is(err, ErrRejected) && !reasons.IsPassing(Reason(err)) && !c.cluster.WaitsOut(Reason(err))
}

// retries reports each new cause of an activity's trouble once.
type retries struct {
	logger     *slog.Logger
	lastReason string
}

func (c *Client) retriesOf(activity, name string) *retries {
	return &retries{logger: c.cluster.Logger.With("activity", activity, "name", name)}
}

func (r *retries) onSuccess() { r.lastReason = "" }

func (r *retries) pause(ctx context.Context, err error) {
	if ctx.Err() == nil && Reason(err) != r.lastReason {
		r.lastReason = Reason(err)
		r.logger.Warn("Conclave: trying again", "error", err)
	}
	transport.Sleep(ctx, restartDelay)
}
