package conclave

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"

	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

// Member is a member of a group.
type Member struct {
	Name    string
	Value   []byte // Views share it, so it must not be changed.
	Session int64
}

// A View has the members of a group, sorted by name. Views with equal numbers have equal members.
type View struct {
	Number  int64
	Members []Member
}

// WatchGroup yields the current members, and then the newest ones after each change, through any number of outages.
// A slow reader skips views. The sequence ends after [Client.Close], or with an error if ctx ends or the cluster refuses.
func (c *Client) WatchGroup(ctx context.Context, group string) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		if err := checkNames(group); err != nil {
			yield(View{}, err)
			return
		}
		following, cancel := c.untilClosed(ctx)
		defer cancel()
		w := &views{newest: make(chan View, 1)}
		var err error
		c.cluster.Go(func() {
			defer close(w.newest)
			err = follow(transport.WithClusterPin(following), c, &groupWatch{cluster: c.cluster, group: group, onChange: w.apply})
		})
		for view := range w.newest {
			if !yield(view, nil) {
				return
			}
		}
		if err := firstError(err, ctx.Err()); err != nil {
			yield(View{}, err)
		}
	}
}

type groupWatch struct {
	cluster  *transport.Cluster
	group    string
	number   int64
	parts    []groupChange // of a change that has not arrived whole
	onChange func(parts []groupChange)
}

type groupChange struct {
	Number                wire.Int
	Whole, More           bool
	Joined, Changed, Left []groupMember
}

type groupMember struct {
	Name           string
	Value          []byte
	Session, Since wire.Int
}

func (w *groupWatch) resume(ctx context.Context, server *transport.Server) (source[groupChange], error) {
	w.parts = nil
	return listen[groupChange](ctx, w.cluster, server, transport.Call{Path: "/v1/group/watch", WaitsForLeader: true,
		Body: transport.Encode(wire.Fields{"group": w.group, "number": w.number})})
}

func (w *groupWatch) startOver() bool {
	w.number = 0
	return true
}

func (w *groupWatch) onMessage(change groupChange) error {
	if w.parts = append(w.parts, change); !change.More {
		w.onChange(w.parts)
		w.number, w.parts = int64(change.Number), nil
	}
	return nil
}

// applyChange returns the members after a change, in the same map if it can.
func applyChange(members map[string]groupMember, parts []groupChange) map[string]groupMember {
	if parts[0].Whole || members == nil {
		members = map[string]groupMember{}
	}
	for _, part := range parts {
		for _, member := range part.Left {
			delete(members, member.Name)
		}
		for _, member := range append(part.Joined, part.Changed...) {
			members[member.Name] = member
		}
	}
	return members
}

// views turns a group's changes into views.
type views struct {
	members map[string]groupMember
	last    *View
	newest  chan View
}

func (w *views) apply(parts []groupChange) {
	w.members = applyChange(w.members, parts)
	view := View{Number: int64(parts[len(parts)-1].Number)}
	for _, name := range slices.Sorted(maps.Keys(w.members)) {
		view.Members = append(view.Members, Member{name, w.members[name].Value, int64(w.members[name].Session)})
	}
	isSame := func(a, b Member) bool {
		return a.Name == b.Name && a.Session == b.Session && bytes.Equal(a.Value, b.Value)
	}
	if w.last == nil || !slices.EqualFunc(view.Members, w.last.Members, isSame) {
		w.last = &View{Members: slices.Clone(view.Members)}
		replace(w.newest, view)
	}
}

// replace puts a value into a channel with room for one. Only one goroutine at a time may send to it.
func replace[T any](newest chan T, value T) {
	select {
	case <-newest:
	default:
	}
	newest <- value
}
