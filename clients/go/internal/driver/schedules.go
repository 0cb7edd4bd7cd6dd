//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"conclave.example/conclave"
)

func createSchedule(ctx context.Context, c command) error {
	declare := client.CreateSchedule
	if c.Replace {
		declare = client.ReplaceSchedule
	}
	if c.StartWithinMs != 0 {
		options := conclave.ScheduleOptions{Replace: c.Replace, StartWithin: time.Duration(c.StartWithinMs) * time.Millisecond}
		declare = func(ctx context.Context, name string, settings conclave.ScheduleSettings) (bool, error) {
			return client.DeclareSchedule(ctx, name, settings, options)
		}
	}
	isNew, err := declare(ctx, c.Name, conclave.ScheduleSettings{Expression: c.Expression, TimeZone: c.TimeZone, Queue: c.Queue,
		Value: []byte(c.Value), LateMax: time.Duration(c.LateMaxMs) * time.Millisecond, AllowOverlap: c.AllowOverlap})
	return tellUnless(err, "schedule", c.Name, fields{"is_new": isNew})
}

func describeSchedule(ctx context.Context, c command) error {
	schedule, err := client.DescribeSchedule(ctx, c.Name)
	next, last := []int64{}, int64(0)
	for _, run := range schedule.Next {
		next = append(next, run.Unix())
	}
	if !schedule.Last.IsZero() {
		last = schedule.Last.Unix()
	}
	s := schedule.Settings
	return tellUnless(err, "schedule", c.Name, fields{"expression": s.Expression, "time_zone": s.TimeZone, "queue": s.Queue,
		"value": string(s.Value), "late_max_ms": s.LateMax.Milliseconds(), "allow_overlap": s.AllowOverlap, "paused": schedule.Paused,
		"next": next, "last": last, "runs": schedule.Runs, "skipped": schedule.Skipped})
}

func deleteSchedule(ctx context.Context, c command) error {
	return tellUnless(client.DeleteSchedule(ctx, c.Name), "schedule", c.Name, nil)
}

func listSchedules(ctx context.Context, c command) error {
	found := []string{}
	for schedule, err := range client.Schedules(ctx, c.Name) {
		if err != nil {
			return err
		}
		found = append(found, fmt.Sprintf("%s %d %s", schedule.Name, schedule.StartWithin.Milliseconds(), schedule.LastState))
	}
	return tellUnless(nil, "schedule", c.Name, fields{"found": found})
}

func pauseSchedule(ctx context.Context, c command) error {
	return tellUnless(client.PauseSchedule(ctx, c.Name), "schedule", c.Name, nil)
}

func resumeSchedule(ctx context.Context, c command) error {
	return tellUnless(client.ResumeSchedule(ctx, c.Name), "schedule", c.Name, nil)
}

func runSchedule(ctx context.Context, c command) error {
	task, err := client.RunSchedule(ctx, c.Name)
	return tellUnless(err, "schedule", c.Name, fields{"task": task})
}
