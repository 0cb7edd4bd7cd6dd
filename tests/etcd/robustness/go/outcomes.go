package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// A removal is a delete, a revocation or a compaction. Unlike a put, it has no unique value that tells its call.
type removal struct {
	name     string
	revision int64 // that of its response
}

// settleOutcomes looks up in the log what became of the writes that got no answer.
//
// The validator does that only in part. It leaves the others open for ever, and a few of them make its search endless.
// Here a write is dropped if the log shows no effect of it, and a removal that had one is tied to its revision. That only
// takes explanations away from the validator, so it cannot make a wrong history pass.
func settleOutcomes(reports []report.ClientReport, committed []model.EtcdRequest) ([]report.ClientReport, []model.EtcdRequest) {
	committed, removals := effectiveRemovals(committed)
	reports = slices.Clone(reports)
	var unanswered []*porcupine.Operation
	for i := range reports {
		reports[i].KeyValue = slices.Clone(reports[i].KeyValue)
		for j := range reports[i].KeyValue {
			operation := &reports[i].KeyValue[j]
			name, response := removalName(operation.Input.(model.EtcdRequest)), operation.Output.(model.MaybeEtcdResponse)
			if name != "" && response.Error != "" {
				unanswered = append(unanswered, operation)
			} else if name != "" && hasRemoved(response) {
				removals = slices.DeleteFunc(removals, func(each removal) bool { return each == removal{name, response.Revision} })
			}
		}
	}

	// Of equal requests, the earliest call fits every removal that a later one fits.
	slices.SortFunc(unanswered, func(a, b *porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for _, operation := range unanswered {
		name := removalName(operation.Input.(model.EtcdRequest))
		if at := slices.IndexFunc(removals, func(each removal) bool { return each.name == name }); at >= 0 {
			operation.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: removals[at].revision}
			operation.Return = math.MaxInt64
			removals = slices.Delete(removals, at, at+1)
		}
	}

	isLogged := map[model.PutOptions]bool{}
	for _, request := range committed {
		if put, ok := firstPut(request); ok {
			isLogged[put] = true
		}
	}
	// This also drops the grants without an answer, because no client can use a lease whose id it has not learned.
	for i := range reports {
		reports[i].KeyValue = slices.DeleteFunc(reports[i].KeyValue, func(operation porcupine.Operation) bool {
			put, _ := firstPut(operation.Input.(model.EtcdRequest))
			return operation.Output.(model.MaybeEtcdResponse).Error != "" && !isLogged[put]
		})
	}
	return reports, committed
}

// effectiveRemovals replays the log in the validator's model. It leaves out the removals that found nothing to remove,
// because the validator would take one whose call was dropped for the entry of another call.
func effectiveRemovals(committed []model.EtcdRequest) (kept []model.EtcdRequest, removals []removal) {
	state, _ := model.NewReplay(committed).StateForRevision(1)
	for _, request := range committed {
		next, response := state.Step(request)
		if name := removalName(request); name != "" {
			if next.Equal(state) {
				continue
			}
			removals = append(removals, removal{name, response.Revision})
		}
		state, kept = next, append(kept, request)
	}
	return kept, removals
}

// removalName is the same for equal removals, and empty for all other requests.
func removalName(request model.EtcdRequest) string {
	switch _, puts := firstPut(request); {
	case request.Type == model.LeaseRevoke:
		return fmt.Sprint("revoke ", request.LeaseRevoke.LeaseID)
	case request.Type == model.Compact:
		return fmt.Sprint("compact ", request.Compact.Revision)
	case request.Type == model.Txn && !puts:
		return fmt.Sprint(*request.Txn)
	}
	return ""
}

func hasRemoved(response model.MaybeEtcdResponse) bool {
	if response.Txn != nil {
		return slices.ContainsFunc(response.Txn.Results, func(result model.EtcdOperationResult) bool { return result.Deleted > 0 })
	}
	return response.ClientError == ""
}

func firstPut(request model.EtcdRequest) (model.PutOptions, bool) {
	if request.Type == model.Txn {
		for _, operation := range request.Txn.AllOperations() {
			if operation.Type == model.PutOperation {
				return operation.Put, true
			}
		}
	}
	return model.PutOptions{}, false
}
