package transport

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOnlyAWillingLeaderOfTheChosenClusterIsFound(t *testing.T) {
	serve := func(answer string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, answer) }))
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	leader := serve(`{"cluster_id":"1","generation":"2","has_leader":true,"takes_busy_sessions":true}`)
	follower := serve(`{"cluster_id":"1","generation":"2","has_leader":true}`)
	cluster := NewCluster(Options{TTL: time.Minute, Timeout: time.Minute, Pin: ClusterName{1, 2}, Endpoints: []string{leader, follower,
		serve(`{"cluster_id":"1","generation":"3","has_leader":true,"takes_busy_sessions":true}`),
		serve(`{"cluster_id":"4","generation":"2","has_leader":true,"takes_busy_sessions":true}`),
		serve(`{"takes_busy_sessions":true}`), serve("an error page")}})
	defer cluster.Close()
	for current, want := range map[string]string{follower: leader, leader: ""} {
		if got := cluster.FindLeader(context.Background(), current); got != want {
			t.Errorf("from %s it finds %q, not %q", current, got, want)
		}
	}
}
