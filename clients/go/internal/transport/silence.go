package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"conclave.example/conclave/internal/limits"
)

// A leader whose machine has died closes no connection, so its calls would wait for their whole timeout. The other
// servers know sooner. A call that is unanswered for limits.SuspectAfter asks them whether they have replaced its server.

var errReplaced = errors.New("it was replaced as the leader")

type inquiries struct {
	mu     sync.Mutex
	latest map[string]*flight // by the silent endpoint
	count  int
}

// watchSilence makes the connection's exchange time out as soon as its server is known to be a replaced leader.
func (c *Cluster) watchSilence(endpoint string, connection *connection) (stop func()) {
	if len(c.Endpoints) == 1 {
		return func() {}
	}
	answered, ended := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(limits.SuspectAfter, func() {
		defer close(ended)
		if c.waitForReplacement(endpoint, answered) {
			connection.giveUpAfter(time.Nanosecond)
		}
	})
	return func() {
		if !timer.Stop() {
			close(answered)
			<-ended
		}
	}
}

// startUploadWatchdog keeps the exchange of a large request from timing out. Kernels and proxies hide how far an upload has come. So it
// gets time by its size, for as long as its server answers on another connection.
func (s *Server) startUploadWatchdog(upload *connection, size int, timeout time.Duration) (stop func()) {
	if size <= limits.SmallBytesMax {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(s.cluster.background, time.Duration(size)*time.Second/limits.UploadRateMin)
	s.cluster.Go(func() {
		for Sleep(ctx, timeout/3) {
			if s.postAlone(ctx, identifyRequest, timeout).status == 200 && ctx.Err() == nil {
				upload.onHeard()
			}
		}
	})
	return cancel
}

func (c *Cluster) waitForReplacement(endpoint string, answered <-chan struct{}) bool {
	for since := time.Now().Add(-limits.SuspectAfter); ; {
		inquiry := c.inquireAbout(endpoint)
		select {
		case <-answered:
			return false
		case <-inquiry.done:
		}
		if inquiry.err == errReplaced {
			return true
		}
		select {
		case <-answered:
			return false
		case <-time.After(max(limits.InquiryIntervalMin, time.Since(since)/4)):
		}
	}
}

// inquireAbout asks the other endpoints in turn. All calls that wait for one endpoint share the question.
func (c *Cluster) inquireAbout(silent string) *flight {
	i := &c.inquiries
	i.mu.Lock()
	defer i.mu.Unlock()
	if latest := i.latest[silent]; latest == nil || latest.hasEnded() && time.Since(latest.endedAt) >= limits.InquiryIntervalMin {
		others := slices.DeleteFunc(slices.Clone(c.Endpoints), func(endpoint string) bool { return endpoint == silent })
		i.count++
		witness := others[i.count%len(others)]
		i.latest[silent] = c.startFlight(func(ctx context.Context) error { return c.askWitness(ctx, witness, silent) })
	}
	return i.latest[silent]
}

func (c *Cluster) askWitness(ctx context.Context, witness, silent string) error {
	ctx, cancel := context.WithTimeout(ctx, limits.SurveySilenceMax)
	defer cancel()
	answer, err := c.identify(ctx, witness)
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	if answer.ReplacedLeaderID != "" && answer.ReplacedLeaderID == c.choice.voterIDs[silent] && answer.cluster().matches(c.choice.chosen) {
		return errReplaced
	}
	return err
}
