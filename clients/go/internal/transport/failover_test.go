package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestTheClientsOfAServerSpreadAndTryEachOtherOnce(t *testing.T) {
	seconds := map[string]bool{}
	for range 100 {
		cluster := NewCluster(Options{Endpoints: []string{"a:1", "b:1", "c:1", "d:1"}, TTL: time.Second})
		failover := cluster.NewFailoverAt(&Server{Endpoint: "a:1"})
		tried := map[string]bool{"a:1": true}
		for step := range 3 {
			failover.OnFailure(failover.Server(), errors.New("gone"))
			if tried[failover.Server().Endpoint] = true; step == 0 {
				seconds[failover.Server().Endpoint] = true
			}
		}
		if cluster.Close(); len(tried) != 4 {
			t.Fatalf("it tried only %v", tried)
		}
	}
	if len(seconds) != 3 {
		t.Errorf("they all went to %v", seconds)
	}
}

func TestTheFirstCallUsesTheConnectionOfTheDiscovery(t *testing.T) {
	var connections atomic.Int32
	var endpoints []string
	for range 2 {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"cluster_id":"1","generation":"2","has_leader":true}`)
		}))
		server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				connections.Add(1)
			}
		}
		server.Start()
		defer server.Close()
		endpoints = append(endpoints, server.Listener.Addr().String())
	}
	cluster := NewCluster(Options{Endpoints: endpoints, TTL: time.Minute, Timeout: time.Minute})
	defer cluster.Close()
	call := Call{Path: "/v3/kv/range", Body: []byte("{}"), Timeout: time.Minute, GoesAlone: true}
	failover := cluster.NewFailover()
	defer failover.Close()
	if err := cluster.Post(context.Background(), failover.Server(), call, &struct{}{}); err != nil {
		t.Fatal(err)
	}
	if got := connections.Load(); got > 2 {
		t.Errorf("it made %d connections", got)
	}
}
