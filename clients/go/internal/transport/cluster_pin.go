package transport

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// A clusterPin has the cluster that gave the first answer. One that was restored or built anew uses the same revisions for
// other changes, and may even have the same id. A nil clusterPin stands for calls that may go to any.
type clusterPin struct{ cluster atomic.Pointer[ClusterName] }

type pinKey struct{}

// WithClusterPin returns a context for a watch, or for the pages of a listing. Its calls are all answered by one cluster,
// and are refused with PLACE_UNKNOWN once the client has moved on to another.
func WithClusterPin(ctx context.Context) context.Context {
	return context.WithValue(ctx, pinKey{}, new(clusterPin))
}

func pinIn(ctx context.Context) *clusterPin {
	pin, _ := ctx.Value(pinKey{}).(*clusterPin)
	return pin
}

func (pin *clusterPin) begin(header string) {
	if pin != nil && header != "" {
		name := ParseClusterName(header)
		pin.cluster.CompareAndSwap(nil, &name)
	}
}

func (pin *clusterPin) name() ClusterName {
	if pin == nil {
		return ClusterName{}
	}
	return *cmp.Or(pin.cluster.Load(), &ClusterName{})
}

// identities has the whole name of the cluster where no discovery has found it, as with a single endpoint.
type identities struct {
	known  atomic.Pointer[ClusterName] // until a server refuses it
	mu     sync.Mutex
	latest map[string]*question // by endpoint
}

type question struct {
	*flight
	answer ClusterName // zero if a proxy refuses the route
}

// nameFor returns the cluster's name for a call to the server, which may be empty.
func (c *Cluster) nameFor(ctx context.Context, server *Server) (string, error) {
	chosen, err := c.chosenFor(ctx, server)
	pin := pinIn(ctx)
	if err != nil || pin == nil {
		return chosen, err
	}
	found := ParseClusterName(chosen)
	if found.Generation == 0 {
		whole, err := c.resolveIdentity(ctx, server)
		if err != nil {
			return "", err
		}
		if found.ID == 0 || found.matches(whole) {
			found = whole
		}
	}
	own := cmp.Or(pin.name(), found)
	if found.ID != 0 && !found.matches(own) {
		return "", &Refusal{"PLACE_UNKNOWN", fmt.Sprintf("the cluster was restored or built anew: it was %v, and is now %v", own, found)}
	}
	return own.String(), nil
}

func (c *Cluster) resolveIdentity(ctx context.Context, server *Server) (ClusterName, error) {
	if known := c.identities.known.Load(); known != nil {
		return *known, nil
	}
	q := c.askForName(server)
	if err := q.wait(ctx); err != nil {
		return ClusterName{}, err
	}
	return q.answer, nil
}

func (c *Cluster) askForName(server *Server) *question {
	i := &c.identities
	i.mu.Lock()
	defer i.mu.Unlock()
	if q := i.latest[server.Endpoint]; q != nil && !q.hasEnded() {
		return q
	}
	q := new(question)
	q.flight = c.startFlight(func(ctx context.Context) error {
		var answer identity
		result := server.postAlone(ctx, identifyRequest, c.Timeout/3)
		if result.status == 200 && decode(result.body, &answer) == nil {
			if q.answer = answer.cluster(); answer.HasLeader {
				i.known.Store(&q.answer)
			}
		}
		return result.err
	})
	i.latest[server.Endpoint] = q
	return q
}
