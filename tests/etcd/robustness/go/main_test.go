package main

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
)

// In the history, a key is put and then vanishes after a delete without an answer.
func TestVerdicts(t *testing.T) {
	at := func(revision int64) *etcdserverpb.ResponseHeader {
		return &etcdserverpb.ResponseHeader{Revision: revision}
	}
	history := model.NewAppendableHistory(identity.NewIDProvider())
	history.AppendRange("key", "", 0, 0, false, 1, 2, &clientv3.GetResponse{Header: at(1)}, nil)
	history.AppendPut("key", "value", 3, 4, &clientv3.PutResponse{Header: at(2)}, nil)
	history.AppendDelete("key", 5, 6, nil, errors.New("no answer"))
	history.AppendRange("key", "", 0, 0, false, 7, 8, &clientv3.GetResponse{Header: at(3)}, nil)
	calls := history.Operations()
	put, deletion := calls[1].Input.(model.EtcdRequest), calls[2].Input.(model.EtcdRequest)

	for _, each := range []struct {
		name      string
		calls     int
		committed []model.EtcdRequest
		verdict   string
	}{
		{"no committed requests", 2, nil, "has skipped"},
		{"the delete is not in the log", 4, []model.EtcdRequest{put}, "illegal"},
		{"valid, but without watches", 4, []model.EtcdRequest{put, deletion}, "the history lacks"},
	} {
		err := judge(zap.NewNop(), traffic.EtcdPut, []report.ClientReport{{KeyValue: calls[:each.calls]}}, each.committed)
		if err == nil || !strings.Contains(err.Error(), each.verdict) {
			t.Errorf("%s: the verdict is %v, and should have %q", each.name, err, each.verdict)
		}
	}
}
