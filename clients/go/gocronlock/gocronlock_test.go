package gocronlock_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"conclave.example/conclave"
	"conclave.example/conclave/conclavetest"
	"conclave.example/conclave/gocronlock"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startJob schedules a job that starts at once. The channel says nil when it has run, or errSkipped.
func startJob(t *testing.T, option gocron.SchedulerOption) <-chan error {
	outcome := make(chan error, 1)
	scheduler := must(gocron.NewScheduler(option, gocron.WithMonitor(skips(outcome))))
	t.Cleanup(func() { must(0, scheduler.Shutdown()) })
	must(scheduler.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(func() { outcome <- nil }), gocron.WithName("job"),
		gocron.WithStartAt(gocron.WithStartImmediately())))
	scheduler.Start()
	return outcome
}

var errSkipped = errors.New("the run was skipped")

type skips chan error

func (s skips) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	if status == gocron.Skip {
		s <- errSkipped
	}
}

func (skips) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}

func TestAJobThatStartsImmediatelyRunsOnTheLeaderOnly(t *testing.T) {
	server := conclavetest.Start(t)
	for _, want := range []error{nil, errSkipped} {
		client := server.Connect(t)
		// This waits for the new server, which may take longer than NewElector does.
		must(client.Lock(context.Background(), "ready")).Unlock()
		elector := gocronlock.NewElector(client, "scheduler", conclave.ElectOptions{})
		t.Cleanup(elector.Close)
		if got := <-startJob(t, gocron.WithDistributedElector(elector)); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestARunIsSkippedIfTheClusterAnswersTooLate(t *testing.T) {
	const atLeast = 2 * time.Second
	server := conclavetest.Start(t)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Endpoint})
	outage, endOutage := context.WithCancel(context.Background())
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		<-outage.Done()
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	client := must(conclave.Connect(conclave.Config{Endpoints: []string{proxy.URL}, Timeout: time.Minute, IgnoreEnvironment: true}))
	t.Cleanup(func() { must(0, client.Close()) })

	// By the end of the outage, a punctual process would have run the job and given up its lock.
	time.AfterFunc(atLeast+time.Second, endOutage)
	careful := startJob(t, gocron.WithDistributedLocker(gocronlock.NewLocker(client, "careful/", atLeast)))
	patient := startJob(t, gocron.WithDistributedLocker(gocronlock.NewLocker(client, "patient/", 0)))
	if got := <-careful; got != errSkipped {
		t.Errorf("the late run was not skipped: %v", got)
	}
	if got := <-patient; got != nil {
		t.Errorf("a locker without atLeast has not waited: %v", got)
	}
}
