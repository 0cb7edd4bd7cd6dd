package transport

import (
	"sync"
	"time"
)

// spares are the connections on which servers have just said that they have a leader. The client is about to use one of
// these servers, and so needs no second handshake with it. The others are closed soon.
type spares struct {
	mu         sync.Mutex
	byEndpoint map[string]*spare
	isClosed   bool
}

type spare struct {
	connection *connection
	address    string
	expiry     *time.Timer
}

// keep takes a connection of a server that nothing else uses.
func (s *spares) keep(server *Server, c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed || s.byEndpoint[server.Endpoint] != nil {
		c.close()
		return
	}
	if s.byEndpoint == nil {
		s.byEndpoint = map[string]*spare{}
	}
	c.usedAt = time.Now()
	kept := &spare{connection: c, address: server.address}
	s.byEndpoint[server.Endpoint] = kept
	kept.expiry = time.AfterFunc(server.cluster.AttemptTimeout(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.byEndpoint[server.Endpoint] == kept {
			delete(s.byEndpoint, server.Endpoint)
			c.close()
		}
	})
}

// giveTo provides only a server's first connection, because a name may stand for several servers. A learned address must
// show its cluster on each new connection.
func (s *spares) giveTo(server *Server) {
	server.mu.Lock()
	defer server.mu.Unlock()
	if server.address != "" || server.isLearned() || server.isClosed {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if kept := s.byEndpoint[server.Endpoint]; kept != nil {
		delete(s.byEndpoint, server.Endpoint)
		kept.expiry.Stop()
		if kept.connection.isReusable() {
			server.address, server.idle = kept.address, append(server.idle, kept.connection)
		} else {
			kept.connection.close()
		}
	}
}

func (s *spares) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kept := range s.byEndpoint {
		kept.expiry.Stop()
		kept.connection.close()
	}
	s.byEndpoint, s.isClosed = nil, true
}
