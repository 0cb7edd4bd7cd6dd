package conclave

import (
	"context"
	"errors"
	"sync"

	"conclave.example/conclave/internal/clock"
	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/wire"
)

// A Membership keeps the process in a group, and joins again by itself after an outage. It then waits for its name to be
// free, so it never evicts a successor. It is safe for concurrent use.
type Membership struct {
	client *Client
	name   core.Name
	leave  func()
	left   chan struct{}

	updating sync.Mutex // keeps values in order on their way to the cluster

	mu      sync.Mutex
	value   string
	session *session
	claim   *core.Operation
}

// Join makes the process a member of the group until [Membership.Leave] or [Client.Close]. It replaces any member of
// the same name. Only the joining ends with ctx.
func (c *Client) Join(ctx context.Context, group, member string, value []byte) (*Membership, error) {
	if member == "" {
		return nil, newError(ErrRejected, "INVALID_NAME", "a member needs a name")
	}
	if err := checkNames(group, member); err != nil {
		return nil, err
	}
	if err := c.begin(); err != nil {
		return nil, err
	}
	m := &Membership{client: c, name: core.Name{Name: group, Member: member}, value: string(value), left: make(chan struct{})}
	joining, cancel := c.untilClosed(ctx)
	defer cancel()
	if err := m.join(joining, clock.Now()+c.cluster.Timeout, false); err != nil {
		c.activities.Done()
		return nil, err
	}
	keeping, leave := context.WithCancel(c.closing)
	m.leave = leave
	c.cluster.Go(func() { m.keep(keeping) })
	return m, nil
}

// IsMember reports whether the process is known to be a member now.
func (m *Membership) IsMember() bool {
	s, claim, _ := m.current()
	s.mu.Lock()
	defer s.mu.Unlock()
	return claim.Stage == core.Held && s.mayWork()
}

// Update publishes a new value. While the process is no member, the next join carries the value instead.
func (m *Membership) Update(ctx context.Context, value []byte) error {
	select {
	case <-m.left:
		return newError(ErrLost, "NOT_MEMBER", "this process has left %q", m.name.Name)
	default:
	}
	m.updating.Lock()
	defer m.updating.Unlock()
	previous := m.swapValue(string(value))
	err := m.publish(ctx)
	if errors.Is(err, ErrRejected) {
		m.swapValue(previous)
	}
	return err
}

// Leave ends the membership. It waits for the cluster's answer for a third of the TTL at most.
func (m *Membership) Leave() {
	m.leave()
	<-m.left
}

func (m *Membership) current() (s *session, claim *core.Operation, value string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.session, m.claim, m.value
}

func (m *Membership) swapValue(value string) (previous string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous, m.value = m.value, value
	return previous
}

func (m *Membership) publish(ctx context.Context) error {
	s, claim, value := m.current()
	s.mu.Lock()
	isHeld := claim.Stage == core.Held
	s.mu.Unlock()
	if !isHeld {
		return nil
	}
	_, err := s.perform(ctx, "update", &wire.UpdateMember{Group: m.name.Name, Member: m.name.Member, Value: []byte(value)})
	if Reason(err) == "NOT_MEMBER" || s.hasEnded.Load() {
		return nil
	}
	return err
}

func (m *Membership) join(ctx context.Context, deadline clock.Instant, ifFree bool) error {
	for ctx.Err() == nil {
		s := m.client.session(0)
		_, _, value := m.current()
		claim, result := s.claim(core.Claim{Kind: "join", Name: m.name, Deadline: deadline, MayWait: ifFree,
			Body: &wire.Join{Group: m.name.Name, Member: m.name.Member, Value: []byte(value), IfFree: ifFree}})
		m.mu.Lock()
		m.session, m.claim = s, claim
		m.mu.Unlock()
		ended, ok := s.receive(ctx, result, clock.Never)
		if !ok {
			s.withdraw(claim)
			return interruption(ctx, ErrNotApplied).during(s.failuresOf(claim))
		}
		err := s.errorOf(ended)
		if err == nil {
			return m.catchUp(ctx, value)
		}
		if errors.Is(err, ErrRejected) || !s.hasEnded.Load() {
			return err
		}
	}
	return interruption(ctx, ErrNotApplied)
}

// catchUp publishes a value that was set while the join was on its way.
func (m *Membership) catchUp(ctx context.Context, joinedWith string) error {
	m.updating.Lock()
	defer m.updating.Unlock()
	if _, _, value := m.current(); value == joinedWith {
		return nil
	}
	return m.publish(ctx)
}

func (m *Membership) keep(ctx context.Context) {
	defer m.client.activities.Done()
	defer close(m.left)
	retries := m.client.retriesOf("join", m.name.Name)
	for wasMember := true; ; {
		s, claim, _ := m.current()
		if s.waitUntil(ctx, func() bool { return claim.Stage != core.Held }); ctx.Err() != nil {
			s.receive(context.Background(), s.withdraw(claim), s.cluster.AttemptTimeout())
			return
		}
		if wasMember {
			retries.onSuccess()
			retries.logger.Warn("Conclave: the group has lost this member, which joins again once the name is free", "member", m.name.Member)
		}
		err := m.join(ctx, clock.Never, true)
		if wasMember = err == nil; err != nil {
			retries.pause(ctx, err)
		}
	}
}
