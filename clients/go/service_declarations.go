package conclave

import (
	"context"
	"time"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/reasons"
	"conclave.example/conclave/internal/wire"
)

// CronOptions describes a cron line; see [ScheduleSettings] and [ScheduleOptions]. An existing schedule keeps its pause,
// and each setting that is nil or an empty string here. [Ptr] fills a field.
type CronOptions struct {
	TimeZone     string
	Value        []byte
	LateMax      *time.Duration
	StartWithin  *time.Duration
	AllowOverlap *bool
	Worker       WorkOptions

	_ struct{}
}

// declare tries until the cluster has answered or ctx ends.
func (r *serviceRun) declare(ctx context.Context, name string, attempt func() error) error {
	for retries := r.client.retriesOf("declare", name); ctx.Err() == nil; {
		err := attempt()
		// A single call is rejected for a full quota, but that passes.
		if err == nil || r.client.isPermanent(err) && !reasons.IsTransient(Reason(err)) {
			return err
		}
		retries.pause(ctx, err)
	}
	return ctx.Err()
}

// tolerate logs that a pool or queue has other settings, and returns any other error.
func (r *serviceRun) tolerate(name string, err error) error {
	if Reason(err) != "QUEUE_DIFFERS" && Reason(err) != "POOL_DIFFERS" {
		return err
	}
	r.client.cluster.Logger.Warn("Conclave: the service uses the settings that the cluster has", "name", name, "error", err)
	return nil
}

func (r *serviceRun) declareQueue(queue string, settings QueueSettings) error {
	return r.tolerate(queue, r.declare(r.active, queue, func() error {
		_, err := r.client.CreateQueue(r.active, queue, settings)
		return err
	}))
}

func (r *serviceRun) declarePool(pool string, shards int, settings PoolSettings) error {
	return r.tolerate(pool, r.declare(r.active, pool, func() error {
		_, objection := r.client.CreatePool(r.active, pool, shards, settings)
		if Reason(objection) != "POOL_DIFFERS" {
			return objection
		}
		// A tuned pool still gets its shards. Older servers compare all settings, so this names those that it has.
		found, err := r.client.DescribePool(r.active, pool)
		if err == nil {
			_, err = r.client.CreatePool(r.active, pool, shards, PoolSettings{Delay: &found.Delay, Rejoin: &found.Rejoin})
		}
		return firstError(err, objection)
	}))
}

func (r *serviceRun) ensurePool(pool string) error {
	return r.declare(r.active, pool, func() error {
		if _, err := r.client.CreatePool(r.active, pool, 0, PoolSettings{}); Reason(err) != "POOL_DIFFERS" {
			return err
		}
		return nil
	})
}

func (r *serviceRun) keepSchedule(name, expression string, options CronOptions) error {
	line, err := options.fields()
	if err != nil {
		return err
	}
	line["expression"], line["queue"] = expression, name
	send := func(ctx context.Context, method string) error {
		return r.declare(ctx, name, func() error {
			return r.client.ask(ctx, method, idempotent, wire.Fields{"name": name, "settings": line}, nil)
		})
	}
	// A bad line must end the first copy of its release, and not all of them once the old release is gone.
	if err := send(r.active, "schedule/create"); err != nil && Reason(err) != "SCHEDULE_DIFFERS" {
		return err
	}
	return r.client.Elect(r.active, name+".declarer", func(ctx context.Context, _ *Held) error {
		for {
			err := send(ctx, "schedule/create")
			if Reason(err) == "SCHEDULE_DIFFERS" {
				// An update, unlike a replacement, keeps the settings that it does not name.
				err = send(ctx, "schedule/update")
			}
			if err == nil || ctx.Err() != nil {
				<-ctx.Done()
				return nil
			}
			if Reason(err) != "NO_SCHEDULE" {
				return err
			}
		}
	}, ElectOptions{})
}

func (o CronOptions) fields() (wire.Fields, error) {
	fields := wire.Fields{}
	if o.TimeZone != "" {
		fields["time_zone"] = o.TimeZone
	}
	if o.Value != nil {
		fields["value"] = encode(o.Value)
	}
	if o.AllowOverlap != nil {
		fields["allow_overlap"] = *o.AllowOverlap
	}
	return fields, firstError(setDuration(fields, "late_max_ms", "LateMax", o.LateMax, limits.LateMax),
		setDuration(fields, "start_within_ms", "StartWithin", o.StartWithin, limits.LateMax))
}
