// Package kubelock keeps the record of client-go's leader election in Conclave, and so that of controller-runtime.
//
// The election stays client-go's: its LeaseDuration, RenewDeadline and RetryPeriod mean what they do with a Lease. Its
// interface has no place for a fencing token, so [Lock.Token] has it.
package kubelock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"conclave.example/conclave"
)

var resource = schema.GroupResource{Group: "conclave", Resource: "keys"}

// A Lock is a [resourcelock.Interface]. Like client-go's own, it serves one elector.
type Lock struct {
	client        *conclave.Client
	key, identity string
	seen          *conclave.KeyValue
	seenHolder    string
	token         atomic.Int64
}

var _ resourcelock.Interface = (*Lock)(nil)

// New returns the lock whose record is at the key. No two candidates may have the same identity.
func New(client *conclave.Client, key, identity string) *Lock {
	return &Lock{client: client, key: key, identity: identity}
}

// Token returns the fencing token of this candidate's term, which is higher than those of all earlier terms. It is zero
// before the term, and once the candidate has seen that it is over. Any goroutine may call it.
func (l *Lock) Token() int64 { return l.token.Load() }

// Get returns the record, or an error for which [apierrors.IsNotFound] holds.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	ctx, cancel := halfOf(ctx)
	defer cancel()
	found, err := l.client.Get(ctx, l.key)
	if err != nil {
		return nil, nil, err
	}
	if found == nil {
		l.observe(nil, "")
		return nil, nil, apierrors.NewNotFound(resource, l.key)
	}
	var record resourcelock.LeaderElectionRecord
	if err := json.Unmarshal(found.Value, &record); err != nil {
		return nil, nil, fmt.Errorf("the key %q has no record of a leader election: %w", l.key, err)
	}
	l.observe(found, record.HolderIdentity)
	// The others take any change of these bytes for a renewal. The record's own times have only whole seconds.
	return &record, fmt.Appendf(nil, "%s %d", found.Value, found.ModRevision), nil
}

// Create writes the first record.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.write(ctx, conclave.Absent(l.key), record, apierrors.NewAlreadyExists(resource, l.key))
}

// Update replaces the record, unless it has changed since this lock last read or wrote it.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if l.seen == nil {
		return errors.New("the record must be read or created before it is updated")
	}
	// An elector that ends releases the lease by what it knew before, so it might clear its successor's record.
	if record.HolderIdentity == "" && l.seenHolder != l.identity {
		return nil
	}
	return l.write(ctx, conclave.Unchanged(l.seen), record, apierrors.NewConflict(resource, l.key, errors.New("the record has changed")))
}

func (l *Lock) write(ctx context.Context, when conclave.Condition, record resourcelock.LeaderElectionRecord, otherwise error) error {
	value, err := json.Marshal(record)
	if err != nil {
		return err
	}
	ctx, cancel := halfOf(ctx)
	defer cancel()
	result, err := l.client.Txn(ctx, conclave.Txn{When: []conclave.Condition{when}, Put: map[string][]byte{l.key: value}})
	if err != nil {
		return err
	}
	if !result.Succeeded {
		return otherwise
	}
	l.token.CompareAndSwap(0, result.Revision)
	l.observe(&conclave.KeyValue{Key: l.key, ModRevision: result.Revision}, record.HolderIdentity)
	return nil
}

// halfOf leaves the elector time for another attempt before its RenewDeadline, so that one silent server deposes no leader.
// A write that is given up does no harm if it arrives later, because it depends on the record's revision.
func halfOf(ctx context.Context) (context.Context, func()) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(deadline)/2)
}

func (l *Lock) observe(record *conclave.KeyValue, holder string) {
	if l.seen, l.seenHolder = record, holder; holder != l.identity {
		l.token.Store(0)
	}
}

// RecordEvent does nothing, because there is no object to attach an event to. The elector logs the same.
func (l *Lock) RecordEvent(string) {}

// Identity returns the candidate's identity.
func (l *Lock) Identity() string { return l.identity }

// Describe names the lock in the elector's log.
func (l *Lock) Describe() string { return "conclave/" + l.key }
