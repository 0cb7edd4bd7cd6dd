package main

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"google.golang.org/protobuf/proto"
)

// The kinds of command, from docs/internals/formats/command.md.
const (
	kindNone        = 0
	kindPut         = 1
	kindDeleteRange = 2
	kindTxn         = 3
	kindCompaction  = 4
	kindLeaseGrant  = 5
	kindLeaseRevoke = 6
	kindInternal    = 10
)

// readCommitted turns the lines of committed_commands into the requests that the validator replays.
func readCommitted(input *bufio.Scanner) ([]model.EtcdRequest, error) {
	var requests []model.EtcdRequest
	for input.Scan() {
		var index, term, kind, lease int64
		numbers, digits, _ := strings.Cut(input.Text(), "x")
		if _, err := fmt.Sscan(numbers, &index, &term, &kind, &lease); err != nil {
			return nil, fmt.Errorf("the entry %q: %w", numbers, err)
		}
		// The servers' own commands write records here. If one wrote a key, the replay would differ from the history.
		if kind == kindNone || kind == kindInternal {
			continue
		}
		body, err := hex.DecodeString(digits)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		request, err := decodeCommand(kind, lease, body)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		requests = append(requests, request)
	}
	return requests, input.Err()
}

func decodeCommand(kind, lease int64, body []byte) (model.EtcdRequest, error) {
	var (
		put        pb.PutRequest
		deletion   pb.DeleteRangeRequest
		txn        pb.TxnRequest
		compaction pb.CompactionRequest
		revocation pb.LeaseRevokeRequest
	)
	message, ok := map[int64]proto.Message{kindPut: &put, kindDeleteRange: &deletion, kindTxn: &txn, kindCompaction: &compaction,
		kindLeaseGrant: &pb.LeaseGrantRequest{}, kindLeaseRevoke: &revocation}[kind]
	if !ok {
		return model.EtcdRequest{}, fmt.Errorf("the model has no command of kind %d", kind)
	}
	if err := proto.Unmarshal(body, message); err != nil {
		return model.EtcdRequest{}, err
	}
	switch kind {
	case kindCompaction:
		return model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: compaction.Revision}}, nil
	case kindLeaseGrant:
		return model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: lease}}, nil
	case kindLeaseRevoke:
		return model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: revocation.ID}}, nil
	case kindPut:
		txn.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &put}}}
	case kindDeleteRange:
		txn.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &deletion}}}
	}
	return modelTxn(&txn)
}

func modelTxn(txn *pb.TxnRequest) (_ model.EtcdRequest, err error) {
	var made model.TxnRequest
	for _, compare := range txn.Compare {
		if compare.Result != pb.Compare_EQUAL || (compare.Target != pb.Compare_MOD && compare.Target != pb.Compare_VERSION) {
			return model.EtcdRequest{}, fmt.Errorf("the model has no condition like %v", compare)
		}
		made.Conditions = append(made.Conditions, model.EtcdCondition{
			Key: string(compare.Key), ExpectedRevision: compare.GetModRevision(), ExpectedVersion: compare.GetVersion()})
	}
	if made.OperationsOnSuccess, err = modelOperations(txn.Success); err == nil {
		made.OperationsOnFailure, err = modelOperations(txn.Failure)
	}
	return model.EtcdRequest{Type: model.Txn, Txn: &made}, err
}

func modelOperations(operations []*pb.RequestOp) ([]model.EtcdOperation, error) {
	made := make([]model.EtcdOperation, len(operations))
	for i, operation := range operations {
		read, put, deletion := operation.GetRequestRange(), operation.GetRequestPut(), operation.GetRequestDeleteRange()
		switch {
		case read != nil:
			made[i].Type = model.RangeOperation
			made[i].Range = model.RangeOptions{Start: string(read.Key), End: string(read.RangeEnd), Limit: read.Limit, KeysOnly: read.KeysOnly}
		case put != nil:
			made[i].Type = model.PutOperation
			made[i].Put = model.PutOptions{Key: string(put.Key), Value: model.ToValueOrHash(string(put.Value)), LeaseID: put.Lease}
		case deletion != nil && len(deletion.RangeEnd) == 0:
			made[i].Type = model.DeleteOperation
			made[i].Delete.Key = string(deletion.Key)
		default:
			return nil, fmt.Errorf("the model has no operation like %v", operation)
		}
	}
	return made, nil
}
