package conclave

import "conclave.example/conclave/internal/clock"

// lookForLeader asks in the background, while the session works on. It needs the mutex.
func (s *session) lookForLeader() {
	// If the attachment ends meanwhile, its hint no longer counts.
	attachment, current := s.calls, s.failover.Server().Endpoint
	s.cluster.Go(func() {
		leader := s.cluster.FindLeader(attachment, current)
		s.mu.Lock()
		defer s.mu.Unlock()
		if leader != "" && attachment.Err() == nil {
			s.leader = leader
			s.core.PauseForMove(clock.Now())
			s.advance()
		}
	})
}

// moveToLeader needs the mutex.
func (s *session) moveToLeader() {
	s.cluster.Logger.Debug("Conclave: a busy session moves to the leader", "endpoint", s.leader)
	s.failover.MoveToGiven(s.leader)
	s.reattach(0)
}
