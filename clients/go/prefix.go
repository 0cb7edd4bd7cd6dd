package conclave

import (
	"context"
	"strings"
	"time"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
	"conclave.example/conclave/internal/wire"
)

const rangePath = "/v3/kv/range"

type header struct {
	ClusterID string `json:"cluster_id"`
	Revision  wire.Int
}

// rangeOfPrefix returns the key and the range_end that cover the prefix. Zero bytes stand for the ends of the keyspace.
func rangeOfPrefix(prefix string) wire.Fields {
	key, end := boundsOfPrefix(prefix)
	return wire.Fields{"key": encode(key), "range_end": encode(end)}
}

func boundsOfPrefix(prefix string) (key, end []byte) {
	end = []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) == 0 {
		end = []byte{0}
	} else {
		end[len(end)-1]++
	}
	if prefix == "" {
		prefix = "\x00"
	}
	return []byte(prefix), end
}

// GetPrefix returns the keys that begin with the prefix, in order, as they all were at the revision that it returns too.
// [Client.WatchPrefix] can go on from there.
func (c *Client) GetPrefix(ctx context.Context, prefix string) (keys []KeyValue, revision int64, err error) {
	for range limits.PrefixReadsMax {
		// etcd's API gives no reason, but only its code for "out of range".
		keys, revision, err = c.readPages(transport.WithClusterPin(ctx), prefix)
		if reason := Reason(err); reason != "REVISION_COMPACTED" && reason != "GRPC_11" && reason != "PLACE_UNKNOWN" {
			return keys, revision, err
		}
	}
	return nil, 0, newError(ErrNotApplied, "COMPACTED", "the history is compacted faster than the keys can be read at one revision")
}

func (c *Client) readPages(ctx context.Context, prefix string) (keys []KeyValue, revision int64, err error) {
	for request, limit := rangeOfPrefix(prefix), limits.FirstPageKeys; ; {
		var page struct {
			Header header
			Kvs    []storedKey
			More   bool
		}
		request["limit"], request["revision"] = limit, revision
		askedAt := time.Now()
		err := c.call(ctx, rangePath, reading, request, &page)
		// The values may be too large for one answer, or for the link.
		if (Reason(err) == "GRPC_8" || Reason(err) == "TIMED_OUT") && limit > 1 && ctx.Err() == nil {
			limit = max(limit/8, 1)
			continue
		} else if err != nil {
			return nil, 0, err
		}
		if revision == 0 {
			revision = int64(page.Header.Revision)
		}
		size := 0
		for _, found := range page.Kvs {
			keys, size = append(keys, found.keyValue()), size+len(found.Key)+len(found.Value)
		}
		if !page.More || len(page.Kvs) == 0 {
			return keys, revision, nil
		}
		// The next page should take no more than a third of the timeout.
		growth := min(4, limits.PageBytes/float64(size), c.cluster.Timeout.Seconds()/3/time.Since(askedAt).Seconds())
		limit = max(min(int(float64(len(page.Kvs))*growth), limits.PageKeysMax), 1)
		request["key"] = encode(keys[len(keys)-1].Key + "\x00")
	}
}

// DeletePrefix deletes the keys that begin with the prefix, at one revision, and returns how many there were.
// A lock or term rejects a prefix that contains its own key, which lies below its name.
func (s Store) DeletePrefix(ctx context.Context, prefix string) (int, error) {
	if prefix == "" {
		return 0, newError(ErrRejected, "INVALID_REQUEST", "the prefix is empty, which would delete every key")
	}
	if g := s.guard; g != nil && g.isClaim && strings.HasPrefix(g.key, prefix) {
		return 0, newError(ErrRejected, "INVALID_REQUEST", "the prefix contains the key of its own guard, the lock or election %q, "+
			"which would be deleted too; give that a name outside the prefix", g.name)
	}
	request := wire.Fields{"success": []wire.Fields{{"request_delete_range": rangeOfPrefix(prefix)}}}
	result, err := s.commit(ctx, request, writing, 0, func(key string) bool { return strings.HasPrefix(key, prefix) })
	return result.Deleted, err
}
