package transport

import (
	"context"
	"slices"
)

// FindLeader returns a given endpoint, other than the current one, whose server takes busy sessions, or an empty string.
// Nobody needs the answer, so an endpoint that fails or is silent is no trouble.
func (c *Cluster) FindLeader(ctx context.Context, current string) string {
	ctx, cancel := context.WithTimeout(ctx, c.AttemptTimeout())
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(c.Endpoints), func(endpoint string) bool { return endpoint == current })
	replies := c.identifyAll(ctx, others)
	for range others {
		reply := <-replies
		if name := reply.cluster(); reply.TakesBusySessions && name.ID != 0 && c.mayUse(name) {
			return reply.endpoint
		}
	}
	return ""
}
