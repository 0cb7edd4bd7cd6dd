package conclave

import (
	"cmp"
	"context"
	"iter"
	"time"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

// ScheduleSettings says when the cluster puts a task, and where.
type ScheduleSettings struct {
	Expression   string // cron's five fields, a word such as "@daily", or "@every 90s"
	TimeZone     string // a name such as "Europe/Berlin"; UTC by default
	Queue        string
	Value        []byte        // of each task
	LateMax      time.Duration // A run that would be put later is skipped. Zero means no limit.
	AllowOverlap bool          // Put a task even while that of the run before is in the queue.
}

// ScheduleDescription is the state of a schedule.
type ScheduleDescription struct {
	Name     string
	Settings ScheduleSettings
	Paused   bool
	Next     []time.Time // the next three runs
	Last     time.Time   // zero before the first run
	Runs     int64
	Skipped  map[string]int64 // by cause, such as OVERLAP
}

// ScheduleDetails adds the limit on a run's start, and the state of the last run, to a schedule's description.
type ScheduleDetails struct {
	ScheduleDescription
	StartWithin time.Duration
	LastState   string // such as RUNNING, DONE or DEAD; empty if no run is known

	_ struct{} // Programs must name the fields, so more can be added.
}

// ScheduleOptions are the further choices of [Client.DeclareSchedule].
type ScheduleOptions struct {
	Replace     bool          // If the schedule has other settings, give it these.
	StartWithin time.Duration // A run that no worker has started this long after it was due is dropped. Zero means no limit.

	_ struct{}
}

// CreateSchedule has the cluster put a task each time that the expression is due, whether or not this process runs. It
// reports whether the schedule is new, and fails with SCHEDULE_DIFFERS if it has other settings.
func (c *Client) CreateSchedule(ctx context.Context, name string, settings ScheduleSettings) (isNew bool, err error) {
	return c.DeclareSchedule(ctx, name, settings, ScheduleOptions{})
}

// ReplaceSchedule is like [Client.CreateSchedule], but gives an existing schedule these settings.
func (c *Client) ReplaceSchedule(ctx context.Context, name string, settings ScheduleSettings) (isNew bool, err error) {
	return c.DeclareSchedule(ctx, name, settings, ScheduleOptions{Replace: true})
}

// DeclareSchedule is [Client.CreateSchedule] with options.
func (c *Client) DeclareSchedule(ctx context.Context, name string, s ScheduleSettings, options ScheduleOptions) (isNew bool, err error) {
	fields := wire.Fields{"expression": s.Expression, "time_zone": cmp.Or(s.TimeZone, "UTC"), "queue": s.Queue,
		"value": encode(s.Value), "allow_overlap": s.AllowOverlap}
	if err := firstError(checkNames(s.Queue), setDuration(fields, "late_max_ms", "LateMax", &s.LateMax, limits.LateMax),
		setDuration(fields, "start_within_ms", "StartWithin", &options.StartWithin, limits.LateMax)); err != nil {
		return false, err
	}
	var answer struct{ Existed bool }
	err = c.ask(ctx, "schedule/create", idempotent, wire.Fields{"name": name, "settings": fields, "replace": options.Replace}, &answer)
	return err == nil && !answer.Existed, err
}

// DescribeSchedule fails with NO_SCHEDULE if there is none.
func (c *Client) DescribeSchedule(ctx context.Context, name string) (ScheduleDescription, error) {
	details, err := c.ScheduleDetails(ctx, name)
	return details.ScheduleDescription, err
}

// ScheduleDetails is like [Client.DescribeSchedule], but tells more.
func (c *Client) ScheduleDetails(ctx context.Context, name string) (ScheduleDetails, error) {
	var answer scheduleAnswer
	if err := c.ask(ctx, "schedule/describe", reading, wire.Fields{"name": name}, &answer); err != nil {
		return ScheduleDetails{}, err
	}
	_, details := answer.convert()
	return details, nil
}

// Schedules yields those that have the prefix and that the caller may see, by name. They have no values, and one next run each.
func (c *Client) Schedules(ctx context.Context, prefix string) iter.Seq2[ScheduleDetails, error] {
	return list(ctx, c, "schedule/list", wire.Fields{"prefix": prefix}, "schedules", scheduleAnswer.convert)
}

// PauseSchedule has the schedule put no more tasks.
func (c *Client) PauseSchedule(ctx context.Context, name string) error {
	return c.ask(ctx, "schedule/update", idempotent, wire.Fields{"name": name, "settings": wire.Fields{"paused": true}}, nil)
}

// ResumeSchedule ends a pause, whose runs are not made up.
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	return c.ask(ctx, "schedule/update", idempotent, wire.Fields{"name": name, "settings": wire.Fields{"paused": false}}, nil)
}

// RunSchedule puts a task now, and returns its name. It fails with IN_USE if that would overlap the run before.
func (c *Client) RunSchedule(ctx context.Context, name string) (task string, err error) {
	var answer struct{ Task string }
	err = c.ask(ctx, "schedule/run", writing, wire.Fields{"name": name}, &answer)
	return answer.Task, err
}

// DeleteSchedule leaves the tasks that the schedule has put in their queue.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	return c.ask(ctx, "schedule/delete", writing, wire.Fields{"name": name}, nil)
}

type scheduleTime struct {
	UnixMs wire.Int `json:"time_ms"`
}

type scheduleAnswer struct {
	Name     string
	Settings struct {
		Expression, Queue string
		TimeZone          string `json:"time_zone"`
		Value             []byte
		LateMax           wire.Int `json:"late_max_ms"`
		StartWithin       wire.Int `json:"start_within_ms"`
		AllowOverlap      bool     `json:"allow_overlap"`
		Paused            bool
	}
	Next    []scheduleTime
	Last    *scheduleTime
	LastRun struct{ State string } `json:"last_run"`
	Runs    wire.Int
	Skipped []struct {
		Cause string
		Count wire.Int
	}
}

func (a scheduleAnswer) convert() (string, ScheduleDetails) {
	s := a.Settings
	schedule := ScheduleDescription{Name: a.Name, Paused: s.Paused, Runs: int64(a.Runs), Skipped: map[string]int64{},
		Settings: ScheduleSettings{s.Expression, s.TimeZone, s.Queue, s.Value, s.LateMax.Duration(), s.AllowOverlap}}
	for _, next := range a.Next {
		schedule.Next = append(schedule.Next, time.UnixMilli(int64(next.UnixMs)))
	}
	if a.Last != nil {
		schedule.Last = time.UnixMilli(int64(a.Last.UnixMs))
	}
	for _, skipped := range a.Skipped {
		schedule.Skipped[skipped.Cause] = int64(skipped.Count)
	}
	return a.Name, ScheduleDetails{ScheduleDescription: schedule, StartWithin: s.StartWithin.Duration(), LastState: a.LastRun.State}
}
