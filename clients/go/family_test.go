package conclave_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"conclave.example/conclave"
)

func callOf(queue string, id int, options conclave.JobOptions) conclave.Call {
	return must(jobOn(queue).Call(order{ID: id}, options))
}

func TestACallIsAValueThatRefusesUsesWhichWouldDropAnOption(t *testing.T) {
	call := callOf("q", 1, conclave.JobOptions{Name: "n", At: time.Now().Add(time.Hour), Headers: map[string]string{"a": "b"}})
	var stored conclave.Call
	must(0, json.Unmarshal(must(json.Marshal(call)), &stored))
	equal(t, []bool{call.Equal(stored), call.Equal(callOf("q", 1, conclave.JobOptions{Name: "n"}))}, []bool{true, false})
	equal(t, must(callOf("q", 1, conclave.JobOptions{Name: "n"}).Key()), "q/n")
	for _, err := range []error{errorOf(call.Key()), errorOf(callOf("q", 1, conclave.JobOptions{}).Key()), errorOf(call.Schedule("@daily")),
		errorOf(jobOn("q").Call(order{}, conclave.JobOptions{Delay: 401 * 24 * time.Hour})),
		errorOf(jobOn("q").Call(order{}, conclave.JobOptions{Name: "n", UniqueFor: 31 * 24 * time.Hour}))} {
		fails(t, err, "INVALID_OPTIONS", conclave.ErrRejected)
	}
}

func TestABulkEnqueueHonoursTheOptionsOfEachCall(t *testing.T) {
	t.Parallel()
	client, name := connect(t), nameOf(t)
	calls := []conclave.Call{callOf(name, 1, conclave.JobOptions{Name: "n"}), callOf(name, 2, conclave.JobOptions{Name: "n"}),
		callOf(name, 3, conclave.JobOptions{Name: "n", IfAbsent: true}), callOf(name, 4, conclave.JobOptions{Delay: time.Hour})}
	for range 40 {
		calls = append(calls, conclave.Call{Queue: name + "-large", Value: make([]byte, 60_000)})
	}
	results := must(client.EnqueueAll(ctx, calls))
	equal(t, results[1:3], []conclave.Enqueued{{Name: "n", Result: conclave.Added}, {Name: "n", Result: conclave.AlreadyThere}})
	equal(t, must(client.DescribeTask(ctx, name, "n")).Value, calls[1].Value)
	equal(t, must(client.DescribeTask(ctx, name, results[3].Name)).State, conclave.TaskLater)
	equal(t, must(client.DescribeQueue(ctx, name+"-large")).Waiting, 40)
}

func TestAFamilyWithAMistakeEnqueuesNothing(t *testing.T) {
	t.Parallel()
	client, name := connect(t), nameOf(t)
	good := callOf(name, 1, conclave.JobOptions{})
	refuses := func(reason string, options conclave.JobOptions, more ...conclave.Call) {
		t.Helper()
		_, err := jobOn(name).EnqueueAfter(ctx, client, append([]conclave.Call{good}, more...), order{}, options)
		fails(t, err, reason, conclave.ErrRejected)
	}
	var prefixed []conclave.Call
	for i := range 16 {
		prefixed = append(prefixed, callOf(name, i, conclave.JobOptions{Prefix: fmt.Sprint(i, ":")}))
	}
	refuses("INVALID_OPTIONS", conclave.JobOptions{}, prefixed...)
	refuses("INVALID_OPTIONS", conclave.JobOptions{}, callOf(name, 2, conclave.JobOptions{Name: "own"}))
	refuses("INVALID_OPTIONS", conclave.JobOptions{Prefix: "a:", After: []string{name + "/a:"}})
	refuses("INVALID_OPTIONS", conclave.JobOptions{After: []string{name + "/0:"}}, prefixed[0])
	refuses("INVALID_OPTIONS", conclave.JobOptions{After: []string{"no-queue"}})
	refuses("INVALID_REQUEST", conclave.JobOptions{}, conclave.Call{Queue: name, Value: make([]byte, 70_000)})
	refuses("RESULTS_NOT_KEPT", conclave.JobOptions{}, conclave.Call{Queue: name + "-plain"})
	fails(t, errorOf(client.Enqueue(ctx, name, conclave.NewTask{}, conclave.AfterFailures())), "INVALID_OPTIONS", conclave.ErrRejected)
	fails(t, errorOf(client.DescribeQueue(ctx, name)), "NO_QUEUE", conclave.ErrRejected)
}

func TestAPlainTaskAwaitsAChildAndTheChildrenThatThisAdds(t *testing.T) {
	t.Parallel()
	client, service, name := connect(t), newService(t), nameOf(t)
	must(client.CreateQueue(ctx, name, keepResult))
	must(client.CreateQueue(ctx, name+"-parent", keepResult))
	must(client.Enqueue(ctx, name, conclave.NewTask{Name: "f:1", Value: []byte("child")}))
	parent := must(client.Enqueue(ctx, name+"-parent", conclave.NewTask{}, conclave.After(name+"/f:")))
	details := must(client.TaskDetails(ctx, name+"-parent", parent.Name))
	equal(t, details.Blocked, true)
	equal(t, details.Awaited, []conclave.AwaitedState{{Name: name + "/f:", Unfinished: 1, FirstUnfinished: name + "/f:1"}})
	equal(t, must(client.DescribeQueue(ctx, name+"-parent")).Blocked, 1)
	service.Work(name, func(ctx context.Context, task *conclave.Task) (err error) {
		if task.SetResult(task.Value); string(task.Value) == "child" {
			_, err = task.Enqueue(ctx, name, conclave.NewTask{Prefix: task.Name() + ":", Value: []byte("grandchild")})
		}
		return err
	}, conclave.WorkOptions{})
	service.Work(name+"-parent", func(ctx context.Context, task *conclave.Task) error {
		for _, child := range collect(task.Awaited(ctx)) {
			task.SetResult(fmt.Appendf(task.Result(), "%s;", must(child.Result())))
		}
		return nil
	}, conclave.WorkOptions{})
	start(t, service)
	equal(t, string(must(client.TaskResult(ctx, name+"-parent", parent.Name))), "child;grandchild;")
}

func TestAServiceSchedulesACallOfAJobWithoutArguments(t *testing.T) {
	t.Parallel()
	client, service, name := connect(t), newService(t), nameOf(t)
	job := conclave.TypedJob[struct{}, string]{Queue: name, Settings: keepResult, AtOnce: 1}
	job.Handle(service, func(ctx context.Context, _ struct{}) (string, error) { return string(conclave.TaskOf(ctx).Value), nil })
	service.Schedule(name+"-yearly", "@yearly", must(job.Call(struct{}{}, conclave.JobOptions{})), conclave.CronOptions{})
	start(t, service)
	equal(t, must(job.Task(client, must(client.RunSchedule(ctx, name+"-yearly"))).Result(ctx)), "{}")
}

func TestATestSuppliesTheAwaitedTasks(t *testing.T) {
	task := conclave.MakeTask(ctx, conclave.TaskOptions{Awaited: []conclave.AwaitedOutcome{
		{Result: "fine"}, {Queue: "other", Result: 1}, {Err: errors.New("broken")}, {Result: 2}}})
	var seen []string
	for _, child := range collect(jobOn("q").Awaited(task.Context())) {
		result, err := child.Result()
		seen = append(seen, result+conclave.Reason(err))
	}
	equal(t, strings.Join(seen, " "), "fine TASK_DEAD UNREADABLE")
	var outside error
	for _, err := range jobOn("q").Awaited(ctx) {
		outside = err
	}
	fails(t, outside, "INVALID_OPTIONS", conclave.ErrRejected)
}
