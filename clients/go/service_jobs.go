package conclave

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"conclave.example/conclave/internal/limits"
)

// The typed jobs of a service share one worker, unless they have their own limit.
// Their queues take turns, and its session also declares them.

const (
	defaultJobsAtOnce = 8
	// With more jobs than this, their declarations are repeated less often, so the cost does not grow with their number.
	repeatsPerIntervalMax = 20
)

type registeredJob struct {
	queue    string
	settings QueueSettings
	runMax   time.Duration
	atOnce   int // zero if it shares the worker
	function func(context.Context, *Task) error
}

func (s *Service) addJob(job registeredJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The first job's part runs the worker, which reports its first queue when the cluster has accepted it.
	added := part{run: func(r *serviceRun) error { return r.runJobs(s.jobs, cmp.Or(s.JobsAtOnce, defaultJobsAtOnce)) }}
	list := &s.jobs
	if job.atOnce != 0 {
		added, list = part{run: func(r *serviceRun) error { return r.runJobs([]registeredJob{job}, job.atOnce) }}, &s.separateJobs
	} else if len(s.jobs) > 0 {
		added = part{run: func(*serviceRun) error { return nil }, registersAs: subject("queue", s.jobs[0].queue)}
	}
	s.add(&s.functions, subject("queue", job.queue), added)
	*list = append(*list, job)
}

// checkJobs needs the mutex.
func (s *Service) checkJobs() error {
	if len(s.jobs) > limits.QueuesInTurnsMax {
		return invalid("a service has at most %d jobs, not %d", limits.QueuesInTurnsMax, len(s.jobs))
	}
	for _, job := range slices.Concat(s.jobs, s.separateJobs) {
		_, err := job.settings.fields()
		if s.declarations[subject("queue", job.queue)].run != nil && job.settings != (QueueSettings{}) {
			err = invalid("it has Settings or OnDead, so DeclareQueue cannot declare its queue too")
		}
		if err := firstError(err, checkNames(job.queue), checkRange("RunMax", job.runMax, 0, limits.QueueTimeMax),
			checkRange("AtOnce", job.atOnce, 0, limits.TasksPerWorkerMax)); err != nil {
			return fmt.Errorf("cannot handle the job %q: %w", job.queue, err)
		}
	}
	return checkRange("JobsAtOnce", s.JobsAtOnce, 0, limits.TasksPerWorkerMax)
}

func (r *serviceRun) runJobs(jobs []registeredJob, atOnce int) error {
	functions := map[string]func(context.Context, *Task) error{}
	dispatch := func(ctx context.Context, task *Task) error { return functions[task.Queue](ctx, task) }
	q := &queueRole{function: wrap(dispatch, jobOfTask)(r), name: nameOfThisProcess(), atOnce: atOnce, takesTurns: true}
	w := r.client.newWorker(q, "work", "the jobs", false)
	for _, job := range jobs {
		q.queues, functions[job.queue], w.runMax[job.queue] = append(q.queues, job.queue), job.function, job.runMax
	}
	q.worker, w.prefetcher = w, newPrefetcher(q)
	w.setUp = func() error {
		intervals := time.Duration((len(jobs) + repeatsPerIntervalMax - 1) / repeatsPerIntervalMax)
		return declarer{r, func() *session { return w.currentShift().session }, intervals * repeatInterval}.declareJobs(jobs)
	}
	return w.run(r.values, atOnce)
}

// declareJobs sends the first declaration alone, so that an outage is reported once. The others share a few requests.
func (d declarer) declareJobs(jobs []registeredJob) error {
	declare := func(job registeredJob) error {
		err := d.awaitDeclaration(subject("queue", job.queue), func() error { return d.declareQueue(job.queue, job.settings) })
		if err != nil {
			return fmt.Errorf("cannot declare the job %q: %w", job.queue, err)
		}
		return nil
	}
	if err := declare(jobs[0]); err != nil {
		return err
	}
	results := make(chan error)
	for _, job := range jobs[1:] {
		go func() { results <- declare(job) }()
	}
	var err error
	for range jobs[1:] {
		err = firstError(err, <-results)
	}
	return err
}
