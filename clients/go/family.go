package conclave

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/wire"
)

// EnqueueAfter adds any number of children, and then a parent that runs when they have all finished. It returns the
// parent's outcome. If a child dies or is cancelled, the parent dies too, unless it has AfterFailures.
//
// The children get their names from this call, and their queues need KeepResult. They can have up to 16 pairs of a queue
// and a Prefix. After an error some children may run without a parent, and a repeat adds all of them anew.
func (s Store) EnqueueAfter(ctx context.Context, children []Call, parent Call) (Enqueued, error) {
	if s.client == nil {
		return Enqueued{}, noClient()
	}
	first, last, family := s.newBulk(ctx, true), s.newBulk(ctx, false), randomName("", takeCounts(1))
	var awaited []wire.Awaited
	var undeclared []string // the queues of which only the cluster knows whether they keep results
	for i, child := range children {
		if o := child.Options; o.Name != "" || o.IfAbsent || o.UniqueFor != 0 {
			return Enqueued{}, invalid("a family names its children, so one of %q can have no Name, IfAbsent or UniqueFor", child.Queue)
		}
		if err := first.add(child, fmt.Sprintf("%s:%07d", family, i), nil); err != nil {
			return Enqueued{}, err
		}
		name := child.Queue + "/" + child.Options.Prefix + family + ":"
		at := slices.IndexFunc(awaited, func(each wire.Awaited) bool { return each.Name == name })
		if at < 0 && len(awaited) == limits.AwaitedMax {
			return Enqueued{}, invalid("the children of a family have at most %d pairs of a queue and a Prefix", limits.AwaitedMax)
		} else if at < 0 {
			at, awaited = len(awaited), append(awaited, wire.Awaited{Name: name, WorkersKeepResults: child.workersKeepResults})
			if !child.workersKeepResults && !slices.Contains(undeclared, child.Queue) {
				undeclared = append(undeclared, child.Queue)
			}
		}
		awaited[at].Count++
	}
	if len(children)+len(parent.Options.After) == 0 {
		parent.Options.AfterFailures = false
	}
	if err := last.add(parent, randomName("", takeCounts(1)), awaited); err != nil {
		return Enqueued{}, err
	}
	for _, queue := range undeclared {
		if err := s.client.checkKeepsResults(ctx, queue); err != nil {
			return Enqueued{}, err
		}
	}
	err := first.send(ctx)
	if err == nil {
		err = last.send(ctx)
	}
	if err != nil {
		return Enqueued{}, afterSome(err, first.done.Load())
	}
	return last.results[0], nil
}

func (c *Client) checkKeepsResults(ctx context.Context, queue string) error {
	found, err := c.DescribeQueue(ctx, queue)
	if err == nil && !found.Settings.keepsResults() || Reason(err) == "NO_QUEUE" {
		return newError(ErrRejected, "RESULTS_NOT_KEPT", "the queue %q keeps no results, which tell a parent how its children have "+
			"ended: give its job or the queue the setting KeepResult", queue)
	}
	return err
}

// wireAfter returns nil for a task that awaits nothing.
func (o enqueueOptions) wireAfter(queue, task string, children []wire.Awaited) (*wire.After, error) {
	awaited := slices.Clone(children)
	for _, name := range o.after {
		awaited = append(awaited, wire.Awaited{Name: name})
	}
	switch {
	case len(awaited) == 0 && o.afterFailures:
		return nil, invalid("AfterFailures is for a task that awaits others, by After or EnqueueAfter")
	case len(awaited) == 0:
		return nil, nil
	case len(awaited) > limits.AwaitedMax:
		return nil, invalid("a task awaits at most %d names and prefixes, not %d", limits.AwaitedMax, len(awaited))
	}
	for i, name := range o.after {
		if slash := strings.LastIndex(name, "/"); slash < 1 || slash == len(name)-1 || checkNames(name[:slash], name[slash+1:]) != nil {
			return nil, invalid("After takes QUEUE/TASK, or QUEUE/PREFIX: with a final colon, and not %.60q", name)
		}
		if includes(name, queue+"/"+task) {
			return nil, invalid("the task %q would await itself, because it awaits %q", queue+"/"+task, name)
		}
		for _, other := range awaited[:len(children)+i] {
			if includes(name, other.Name) || includes(other.Name, name) {
				return nil, invalid("a task cannot await both %q and %q, because one includes the other", name, other.Name)
			}
		}
	}
	return &wire.After{Awaited: awaited, RunsAfterFailures: o.afterFailures}, nil
}

func includes(awaited, name string) bool {
	rest, begins := strings.CutPrefix(name, awaited)
	return begins && (rest == "" || strings.HasSuffix(awaited, ":") && !strings.Contains(rest, "/"))
}

// afterBytes is what the awaited names count against the size of an enqueue.
func afterBytes(after *wire.After) int {
	if after == nil {
		return 0
	}
	return len(after.Append(nil))
}
