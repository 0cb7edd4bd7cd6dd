package conclave

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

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
		w := &groupWatch{cluster: c.cluster, group: group, members: map[string]Member{}, newest: make(chan View, 1)}
		var err error
		c.cluster.Go(func() {
			defer close(w.newest)
			err = w.follow(following, c.caller.failover)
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
	cluster *transport.Cluster
	group   string
	number  int64
	members map[string]Member
	last    *View
	newest  chan View
}

type groupChange struct {
	Number                wire.Int
	Whole, More           bool
	Joined, Changed, Left []struct {
		Name    string
		Value   []byte
		Session wire.Int
	}
}

// follow returns nil when ctx ends. It begins at the server of the client's calls, and a vain wait for the first view
// counts against that server like a call, so that the next watch begins elsewhere.
func (w *groupWatch) follow(ctx context.Context, ofCalls *transport.Failover) error {
	first, askedAt := ofCalls.Server(), time.Now()
	failover := w.cluster.NewFailoverAt(first)
	defer failover.Close()
	for ctx.Err() == nil {
		server := failover.Server()
		wasQuiet, err := w.readChanges(ctx, server, failover.OnSuccess)
		refusal := transport.AsRefusal(err)
		if w.last == nil && refusal == nil {
			ofCalls.OnGivenUp(first, askedAt)
		}
		switch {
		case ctx.Err() != nil:
		case refusal != nil && !refusal.IsServerTrouble():
			return newError(ErrRejected, refusal.Reason, "%v", err)
		case wasQuiet && w.last != nil:
			// A quiet group looks like a dead connection. Resuming at the next server is cheap, and right in both cases.
			failover.Advance()
		default:
			sleep(ctx, failover.OnFailure(server, err))
		}
	}
	return nil
}

func (w *groupWatch) readChanges(ctx context.Context, server *transport.Server, onAnswer func()) (wasQuiet bool, err error) {
	patience, heardAt := w.cluster.Timeout, time.Now()
	defer func() { wasQuiet = time.Since(heardAt) >= patience }()
	stream, err := w.cluster.OpenStream(ctx, server, transport.Call{Path: "/v1/group/watch", Timeout: patience,
		Body: transport.Encode(wire.Fields{"group": w.group, "number": w.number})})
	if err != nil {
		return false, err
	}
	defer stream.Close()
	var parts []groupChange
	for {
		var change groupChange
		if err := stream.Next(patience, &change); err != nil {
			return false, err
		}
		heardAt = time.Now()
		onAnswer()
		if parts = append(parts, change); !change.More {
			w.apply(parts)
			parts = nil
		}
	}
}

func (w *groupWatch) apply(parts []groupChange) {
	if parts[0].Whole {
		clear(w.members)
	}
	for _, part := range parts {
		for _, member := range part.Left {
			delete(w.members, member.Name)
		}
		for _, member := range append(part.Joined, part.Changed...) {
			w.members[member.Name] = Member{member.Name, member.Value, int64(member.Session)}
		}
		w.number = int64(part.Number)
	}
	view := View{Number: w.number}
	for _, name := range slices.Sorted(maps.Keys(w.members)) {
		view.Members = append(view.Members, w.members[name])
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
