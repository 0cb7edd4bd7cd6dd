package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"conclave.example/conclave/internal/limits"
)

// A Server is a pool of connections to one endpoint.
type Server struct {
	Endpoint    string
	cluster     *Cluster
	learnedFrom ClusterName // It is zero for a given endpoint.
	// If this search finds learned addresses, the server has not answered it, and is not worth waiting for.
	search *search

	smallCalls, largeCalls, callsThatGiveBack, heldCalls lane

	mu       sync.Mutex
	idle     []*connection
	isClosed bool
	address  string // A name may stand for several servers, so the pool stays with the first address that works.
	// heardAt is the time of the last response. silentSince is the earliest time after it at which a call waited in vain.
	heardAt, silentSince time.Time
}

func (s *Server) isLearned() bool { return s.learnedFrom.ID != 0 }

func (s *Server) onHeard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heardAt, s.silentSince = time.Now(), time.Time{}
}

// noteSilence records that a call has waited in vain since the given time, and returns how long the server has been silent.
func (s *Server) noteSilence(since time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if since.Before(s.heardAt) {
		since = s.heardAt
	}
	if s.silentSince.IsZero() || since.Before(s.silentSince) {
		s.silentSince = since
	}
	return time.Since(s.silentSince)
}

func (s *Server) take(ctx context.Context) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, notSent(err)
	}
	s.cluster.spares.giveTo(s)
	for c := s.takeIdle(); c != nil; c = s.takeIdle() {
		if c.isReusable() && !s.cluster.isSuperseded(c.leaf) {
			return c, nil
		}
		c.close()
	}
	c, err := s.connect(ctx)
	if err != nil {
		return nil, notSent(err)
	}
	return c, nil
}

func (s *Server) takeIdle() (c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := len(s.idle) - 1; last >= 0 {
		c, s.idle = s.idle[last], s.idle[:last]
	}
	return c
}

func (s *Server) putBack(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		c.close()
		return
	}
	c.usedAt = time.Now()
	s.idle = append(s.idle, c)
	// The connections of a burst sink to the bottom, where nobody would take them again.
	for time.Since(s.idle[0].usedAt) > limits.IdleMax && len(s.idle) > 1 {
		s.idle[0].close()
		s.idle = s.idle[1:]
	}
}

// close leaves calls in flight alone.
func (s *Server) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.idle {
		c.close()
	}
	s.idle, s.isClosed = nil, true
}

func (s *Server) connect(ctx context.Context) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cluster.AttemptTimeout())
	defer cancel()
	if s.search != nil && !s.search.hasEnded() {
		s.cluster.Go(func() {
			if s.search.wait(ctx) == nil && len(s.search.found) > 0 {
				cancel()
			}
		})
	}
	socket, stream, leaf, err := s.open(ctx, nil)
	if err != nil {
		return nil, err
	}
	c := &connection{socket: socket, stream: stream, host: s.Endpoint, leaf: leaf}
	c.reader = bufio.NewReader(c)
	if s.isLearned() {
		err = s.verify(ctx, c)
	} else if hasExpired(leaf) {
		// In TLS 1.3, a refusal shows only after the first request, which must not be a write that is then in doubt.
		_, _, err = c.identify(ctx)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// open returns a new socket, and the same with TLS if that is on, for which it offers the protocols and the leaf.
func (s *Server) open(ctx context.Context, protocols []string) (socket, stream net.Conn, leaf *x509.Certificate, err error) {
	host, port, _ := net.SplitHostPort(s.Endpoint)
	if socket, err = s.dial(ctx, host, port); err != nil || s.cluster.TLS == nil {
		return socket, socket, nil, err
	}
	config, leaf := s.cluster.readTLS()
	config = config.Clone()
	if config.NextProtos = protocols; config.ServerName == "" {
		config.ServerName = host
	}
	secured := tls.Client(socket, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		socket.Close()
		return nil, nil, nil, err
	}
	return socket, secured, leaf, nil
}

func (s *Server) dial(ctx context.Context, host, port string) (socket net.Conn, err error) {
	s.mu.Lock()
	addresses := []string{s.address}
	s.mu.Unlock()
	if addresses[0] == "" {
		if addresses, err = s.cluster.addressesOf(ctx, host); err != nil {
			return nil, err
		}
		rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	}
	// Renewals and heartbeats show whether the server is there, so TCP's own probes are not needed.
	dialer := net.Dialer{KeepAlive: -1}
	for i, address := range addresses {
		// An address that drops all packets must leave time for the others.
		if dialer.Timeout = 0; i < len(addresses)-1 {
			dialer.Timeout = min(limits.AddressTimeout, s.cluster.AttemptTimeout()/2)
		}
		if socket, err = dialer.DialContext(ctx, "tcp", net.JoinHostPort(address, port)); err == nil {
			s.mu.Lock()
			s.address = address
			s.mu.Unlock()
			break
		}
	}
	return socket, err
}
