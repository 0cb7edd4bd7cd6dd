package transport

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"conclave.example/conclave/internal/core"
	"conclave.example/conclave/internal/reasons"
)

// Calls that give up sooner than this say little about a server, and a busy client would keep changing servers for them.
const evidentSilence = 50 * time.Millisecond

// An outage is what the failovers of one client share, since each watch and session has its own.
type outage struct {
	failed     sync.Map // the given endpoints that have not worked since they failed
	isReported atomic.Bool
}

// shuffled returns the endpoints in a random order, with those that are known to fail last.
func (o *outage) shuffled(endpoints []string) []string {
	var working, failed []string
	for _, at := range rand.Perm(len(endpoints)) {
		if _, hasFailed := o.failed.Load(endpoints[at]); hasFailed {
			failed = append(failed, endpoints[at])
		} else {
			working = append(working, endpoints[at])
		}
	}
	return append(working, failed...)
}

// A Failover moves to a server that the inquiry has found with a leader, or without such news goes through the endpoints
// until one works. It warns once per outage.
type Failover struct {
	cluster *Cluster
	isQuiet bool

	mu       sync.Mutex
	order    []string // the given endpoints, beginning with the one that was used last
	server   *Server
	failures int
	workedAt time.Time
	causes   map[string]error // by endpoint
	isClosed bool
	// The search among the learned addresses in this outage, and the servers that it has found and that are yet to be tried.
	search    *search
	fallbacks []*Server
}

// NewFailover begins at a given endpoint that is not known to fail, unless the client has had to leave them all.
func (c *Cluster) NewFailover() *Failover {
	if last := c.members.lastHeard.Load(); last != nil && last.isLearned() {
		return c.NewFailoverAt(last)
	}
	return c.NewFailoverAt(&Server{Endpoint: c.outage.shuffled(c.Endpoints)[0]})
}

// NewFailoverAt begins at the endpoint of the server, but shares no connections with it.
func (c *Cluster) NewFailoverAt(server *Server) *Failover {
	f := &Failover{cluster: c, order: c.outage.shuffled(c.Endpoints), causes: map[string]error{},
		server: &Server{Endpoint: server.Endpoint, cluster: c, learnedFrom: server.learnedFrom}}
	f.turnTo(slices.Index(f.order, server.Endpoint))
	return f
}

// turnTo makes the order begin at this index, unless it is negative.
func (f *Failover) turnTo(index int) {
	if index > 0 {
		f.order = slices.Concat(f.order[index:], f.order[:index])
	}
}

// Server returns the server to use now.
func (f *Failover) Server() *Server {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.server
}

func (f *Failover) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isClosed = true
	f.server.close()
}

// Advance moves to the next server, and holds nothing against this one.
func (f *Failover) Advance() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if next := f.cluster.learnedAfter(f.server); next != nil && f.server.isLearned() {
		f.moveTo(next)
	} else {
		f.moveToNextGiven()
	}
}

// MoveToGiven moves to one of the given endpoints, and holds nothing against the current server.
func (f *Failover) MoveToGiven(endpoint string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.turnTo(slices.Index(f.order, endpoint))
	f.moveTo(&Server{Endpoint: endpoint, cluster: f.cluster})
}

func (f *Failover) moveTo(server *Server) {
	f.server.close()
	f.server, server.isClosed = server, f.isClosed
}

func (f *Failover) moveToNextGiven() {
	f.turnTo(1)
	f.moveTo(&Server{Endpoint: f.order[0], cluster: f.cluster, search: f.search})
}

// moveOn goes to a learned address only if the inquiry, or a search of this outage, has found that no given one works.
func (f *Failover) moveOn() {
	if found := f.cluster.inquiry.successorOf(f.server.Endpoint, f.workedAt); found != "" {
		next := &Server{Endpoint: found, cluster: f.cluster}
		if index := slices.Index(f.order, found); index >= 0 {
			f.turnTo(index)
		} else {
			next.learnedFrom, _ = f.cluster.learned()
		}
		f.moveTo(next)
		return
	}
	if s := f.search; s != nil && s.hasEnded() {
		for _, at := range rand.Perm(len(s.found)) {
			f.fallbacks = append(f.fallbacks, &Server{Endpoint: s.found[at], cluster: f.cluster, learnedFrom: s.cluster})
		}
		f.search = nil
	}
	if len(f.fallbacks) > 0 {
		f.moveTo(f.fallbacks[0])
		f.fallbacks = f.fallbacks[1:]
		return
	}
	if f.search == nil {
		f.search = f.cluster.startSearch()
	}
	f.moveToNextGiven()
}

func (f *Failover) OnSuccess() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failures, f.workedAt, f.search, f.fallbacks = 0, time.Now(), nil, nil
	clear(f.causes)
	if !f.isQuiet {
		f.cluster.outage.failed.Delete(f.server.Endpoint)
		f.cluster.outage.isReported.Store(false)
	}
}

// OnFailure moves to the next server, and returns how long to wait before trying it.
func (f *Failover) OnFailure(server *Server, err error) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	servers := len(f.cluster.Endpoints)
	// Concurrent calls fail together, and only the first of them counts.
	if server == f.server {
		f.causes[server.Endpoint] = err
		if !server.isLearned() {
			f.cluster.outage.failed.Store(server.Endpoint, true)
		}
		// In one fixed order, all clients of a server would go to the same one, and a rolling restart would gather them all.
		if f.failures == 0 {
			copy(f.order[1:], f.cluster.outage.shuffled(f.order[1:]))
		}
		f.moveOn()
		if f.failures++; f.failures == servers+2 && !f.isQuiet && !f.server.isLearned() && !f.cluster.outage.isReported.Swap(true) {
			_, message := f.trouble()
			f.cluster.Logger.Warn("Conclave: still trying to reach the cluster", "error", message)
		}
	}
	if f.failures <= servers || f.server.isLearned() && f.causes[f.server.Endpoint] == nil {
		return 0
	}
	return min(core.RetryDelay, f.cluster.TTL/10)
}

// OnGivenUp is for an attempt whose caller has stopped waiting before the attempt's own timeout. It moves on if the server
// has answered no other call either. Otherwise calls with short deadlines would stay with a silent server for ever.
func (f *Failover) OnGivenUp(server *Server, askedAt time.Time) {
	if server.noteSilence(askedAt) >= evidentSilence {
		f.OnFailure(server, &NoAnswer{Message: "no answer in time"})
	}
}

// Failures says why servers have failed since the last success. It is empty if none has.
func (f *Failover) Failures() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, causes := f.listCauses()
	return causes
}

// Trouble explains the current outage.
func (f *Failover) Trouble() (reason, message string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.trouble()
}

func (f *Failover) trouble() (reason, message string) {
	reason, causes := f.listCauses()
	return reason, "no server is available: " + cmp.Or(causes, f.server.Endpoint+": no answer in time")
}

func (f *Failover) listCauses() (reason, list string) {
	reason = "NO_SERVER"
	var causes []string
	for _, endpoint := range slices.Sorted(maps.Keys(f.causes)) {
		causes = append(causes, endpoint+": "+f.causes[endpoint].Error())
		// A server that refuses says more about the cluster than one that does not answer.
		if refusal := AsRefusal(f.causes[endpoint]); refusal != nil && reasons.IsTransient(refusal.Reason) {
			reason = refusal.Reason
		}
	}
	// A server's refusal of the certificate may look like any broken connection.
	if leaf := f.cluster.certificates.latest.Load(); len(causes) > 0 && hasExpired(leaf) {
		causes = append(causes, f.cluster.complaintAbout(leaf))
	}
	return reason, strings.Join(causes, "; ")
}
