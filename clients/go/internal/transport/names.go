package transport

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A name whose addresses are known waits only this long for newer ones.
const lookupTimeout = 250 * time.Millisecond

// names keeps the last addresses of each host, so that an outage of DNS is none of the client.
type names struct {
	mu      sync.Mutex
	known   map[string][]string
	lookups map[string]*flight // the latest
}

func (c *Cluster) addressesOf(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	n := &c.names
	n.mu.Lock()
	lookup, isKnown := n.lookups[host], n.known[host] != nil
	if lookup == nil || lookup.hasEnded() {
		lookup = c.startFlight(func(ctx context.Context) error { return n.lookUp(ctx, host) })
		n.lookups[host] = lookup
	}
	n.mu.Unlock()
	if isKnown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
	}
	err := lookup.wait(ctx)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known[host] == nil {
		return nil, err
	}
	return slices.Clone(n.known[host]), nil
}

func (n *names) lookUp(ctx context.Context, host string) error {
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.known[host] = addresses
	}
	return err
}
