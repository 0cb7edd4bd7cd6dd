package transport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"conclave.example/conclave/internal/limits"
)

const identifyPath = "/v1/endpoint/identify"

var identifyRequest = request{path: identifyPath, body: []byte("{}")}

// A ClusterName with the generation zero stands for any generation. The zero value names no cluster.
type ClusterName struct{ ID, Generation uint64 }

// ParseClusterName reads ID or ID-GENERATION in hexadecimal. It returns the zero value for anything else.
func ParseClusterName(text string) ClusterName {
	var numbers [2]uint64
	for i, part := range strings.SplitN(strings.ToLower(strings.TrimSpace(text)), "-", 2) {
		var err error
		if numbers[i], err = strconv.ParseUint(strings.TrimPrefix(part, "0x"), 16, 64); err != nil || numbers[0] == 0 {
			return ClusterName{}
		}
	}
	return ClusterName{numbers[0], numbers[1]}
}

func (n ClusterName) matches(other ClusterName) bool {
	return n.ID == other.ID && (n.Generation == other.Generation || n.Generation == 0 || other.Generation == 0)
}

func (n ClusterName) String() string {
	switch {
	case n.ID == 0:
		return ""
	case n.Generation == 0:
		return strconv.FormatUint(n.ID, 16)
	}
	return strconv.FormatUint(n.ID, 16) + "-" + strconv.FormatUint(n.Generation, 16)
}

// choice makes a client talk to one cluster, although its endpoints may belong to several (safety rule 10).
//
// Before the first call, all endpoints are asked which cluster they belong to. The client chooses the one live cluster,
// and refuses to choose between two. Every call then names that cluster, so a server of another one refuses it. Such a
// refusal starts a new discovery, and the client moves on only if its cluster is no longer live, as after a restore.
type choice struct {
	mu           sync.Mutex
	chosen       ClusterName
	isMade       bool
	discovery    *flight
	discoveredAt time.Time
	skipped      map[string]string // why, by endpoint
	voterIDs     map[string]string // by endpoint
}

type identity struct {
	ClusterID  string `json:"cluster_id"`
	Generation string `json:"generation"`
	HasLeader  bool   `json:"has_leader"`
	Voters     int    `json:"voters"`
	VoterID    string `json:"voter_id"`
	// ReplacedLeaderID is the former leader that has been silent since the server learned of the new one.
	ReplacedLeaderID  string `json:"replaced_leader_id"`
	TakesBusySessions bool   `json:"takes_busy_sessions"`
}

func (i identity) cluster() ClusterName {
	return ParseClusterName(strings.TrimSuffix(i.ClusterID+"-"+i.Generation, "-"))
}

type foundCluster struct {
	name    ClusterName
	answers map[string]identity // by endpoint
}

func (f *foundCluster) hasLeader() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(f.answers)), func(answer identity) bool { return answer.HasLeader })
}

// isLive reports whether it has a leader, or a majority of its voters answer and will elect one.
func (f *foundCluster) isLive() bool {
	voters, answering := 0, map[string]bool{}
	for _, answer := range f.answers {
		voters = max(voters, answer.Voters)
		answering[answer.VoterID] = true
	}
	delete(answering, "")
	return f.hasLeader() || len(answering) > voters/2
}

func (f *foundCluster) String() string {
	return fmt.Sprintf("%s belongs to %v", slices.Min(slices.Collect(maps.Keys(f.answers))), f.name)
}

// mayUse reports whether the cluster is the chosen one, as far as one is chosen.
func (c *Cluster) mayUse(cluster ClusterName) bool {
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	return c.choice.chosen.ID == 0 || c.choice.chosen.matches(cluster)
}

// voterID returns an empty string unless the endpoint is known to be a voter.
func (c *Cluster) voterID(endpoint string) string {
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	return c.choice.voterIDs[endpoint]
}

func (c *Cluster) noteVoterID(endpoint, id string) {
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	if slices.Contains(c.Endpoints, endpoint) {
		c.choice.voterIDs[endpoint] = id
	}
}

// chosenFor returns the chosen cluster's name, which may be empty. If no cluster is live, a call to the server
// goes ahead and gets the server's own explanation.
func (c *Cluster) chosenFor(ctx context.Context, server *Server) (string, error) {
	if server.isLearned() {
		if !c.mayUse(server.learnedFrom) {
			return "", &NoAnswer{Message: "it belongs to a cluster that this client has left", NotSent: true}
		}
		return server.learnedFrom.String(), nil
	}
	choice := &c.choice
	choice.mu.Lock()
	defer choice.mu.Unlock()
	if !choice.isMade {
		discovery := c.startDiscovery()
		choice.mu.Unlock()
		err := discovery.wait(ctx)
		choice.mu.Lock()
		if err != nil {
			return "", err
		}
	}
	if why, ok := choice.skipped[server.Endpoint]; ok && time.Since(choice.discoveredAt) < limits.SkipFor {
		return "", &NoAnswer{Message: why, NotSent: true}
	}
	return choice.chosen.String(), nil
}

func (c *Cluster) onWrongCluster() {
	c.identities.known.Store(nil)
	c.choice.mu.Lock()
	defer c.choice.mu.Unlock()
	if len(c.Endpoints) > 1 && time.Since(c.choice.discoveredAt) >= limits.DiscoveryIntervalMin {
		c.startDiscovery()
	}
}

func (c *Cluster) startDiscovery() *flight {
	if c.choice.discovery == nil || c.choice.discovery.hasEnded() {
		c.choice.discovery = c.startFlight(func(ctx context.Context) error { return c.choose(c.askAll(ctx)) })
	}
	return c.choice.discovery
}

func (c *Cluster) choose(answers map[string]identity) error {
	choice := &c.choice
	choice.mu.Lock()
	defer choice.mu.Unlock()
	live := c.liveClusters(answers)
	if own := slices.IndexFunc(live, func(f *foundCluster) bool { return f.name == choice.chosen }); own >= 0 && choice.isMade {
		live = live[own : own+1]
	}
	choice.discoveredAt, choice.skipped = time.Now(), map[string]string{}
	if len(live) > 1 {
		return &Refusal{"CLUSTERS_DIFFER", fmt.Sprintf("the endpoints belong to different clusters, which could both grant a lock: "+
			"%v, and %v. Stop the wrong cluster, or name the right one in CONCLAVE_CLUSTER_ID", live[0], live[1])}
	}
	if len(live) == 1 {
		choice.chosen, choice.isMade = live[0].name, true
		c.hasWorked.Store(true)
	}
	for _, endpoint := range c.Endpoints {
		choice.voterIDs[endpoint] = cmp.Or(answers[endpoint].VoterID, choice.voterIDs[endpoint])
		switch _, hasAnswered := answers[endpoint]; {
		case !hasAnswered:
			choice.skipped[endpoint] = "no answer in time"
		case len(live) == 1 && live[0].hasLeader() && !live[0].answers[endpoint].HasLeader:
			choice.skipped[endpoint] = "it has no quorum, or belongs to another cluster"
		}
	}
	return nil
}

type identityReply struct {
	endpoint string
	identity
	err error
}

// identifyAll asks the endpoints at once. Each has replied soon after ctx has ended.
func (c *Cluster) identifyAll(ctx context.Context, endpoints []string) <-chan identityReply {
	replies := make(chan identityReply, len(endpoints))
	for _, endpoint := range endpoints {
		c.Go(func() {
			answer, err := c.identify(ctx, endpoint)
			replies <- identityReply{endpoint, answer, err}
		})
	}
	return replies
}

// askAll leaves out the endpoints that are silent.
func (c *Cluster) askAll(ctx context.Context) map[string]identity {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := c.identifyAll(ctx, c.Endpoints)
	answers := map[string]identity{}
	deadline := time.Now().Add(c.Timeout / 3)
	for range c.Endpoints {
		select {
		case <-time.After(time.Until(deadline)):
			return answers
		case reply := <-replies:
			if answers[reply.endpoint] = reply.identity; reply.err != nil {
				continue
			}
			timeout := limits.DiscoverySilenceMax
			if slices.ContainsFunc(c.liveClusters(answers), func(f *foundCluster) bool { return len(f.answers) > len(c.Endpoints)/2 }) {
				timeout = limits.DiscoverySilenceBesideMajority
			}
			deadline = time.Now().Add(min(timeout, time.Until(deadline)))
		}
	}
	return answers
}

func (c *Cluster) identify(ctx context.Context, endpoint string) (identity, error) {
	server := &Server{Endpoint: endpoint, cluster: c}
	connection, err := server.take(ctx)
	if err != nil {
		return identity{}, err
	}
	answer, isUsable, err := connection.identify(ctx)
	if isUsable && answer.HasLeader && c.mayUse(answer.cluster()) {
		c.spares.keep(server, connection)
	} else {
		connection.close()
	}
	return answer, err
}

func (c *connection) identify(ctx context.Context) (answer identity, isUsable bool, err error) {
	status, body, isUsable, err := c.post(ctx, identifyRequest)
	if status != 200 || decode(body, &answer) != nil {
		return identity{}, false, err
	}
	return answer, isUsable, nil
}

func (c *Cluster) liveClusters(answers map[string]identity) []*foundCluster {
	var clusters []*foundCluster
	for _, endpoint := range c.Endpoints {
		answer := answers[endpoint]
		name := answer.cluster()
		if name.ID == 0 || c.Pin.ID != 0 && !c.Pin.matches(name) {
			continue
		}
		at := slices.IndexFunc(clusters, func(f *foundCluster) bool { return f.name.matches(name) })
		if at < 0 {
			at, clusters = len(clusters), append(clusters, &foundCluster{name, map[string]identity{}})
		}
		clusters[at].name.Generation = max(clusters[at].name.Generation, name.Generation)
		clusters[at].answers[endpoint] = answer
	}
	return slices.DeleteFunc(clusters, func(f *foundCluster) bool { return !f.isLive() })
}
