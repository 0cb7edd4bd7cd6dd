package transport

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// fakeServer says who it is, and leaves all other calls to the handler.
func fakeServer(t *testing.T, identify func() identity, handle http.HandlerFunc) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/v1/endpoint/identify" {
			w.Write(Encode(identify()))
		} else {
			handle(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func clusterOf(t *testing.T, endpoints ...string) *Cluster {
	c := NewCluster(Options{Endpoints: endpoints, TTL: time.Minute, Timeout: time.Minute, Logger: slog.Default()})
	t.Cleanup(c.Close)
	return c
}

func leading(cluster, voter string) identity {
	return identity{ClusterID: cluster, Generation: "1", HasLeader: true, Voters: 3, VoterID: voter}
}

func TestACallEndsOnlyWhenItsOwnClusterHasReplacedItsServer(t *testing.T) {
	silent := fakeServer(t, nil, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	var asked atomic.Int32
	witness := fakeServer(t, func() identity {
		stories := [][2]string{{"a", ""}, {"b", "1"}, {"a", "3"}, {"a", "1"}}
		story := stories[min(int(asked.Add(1)), len(stories))-1]
		answer := leading(story[0], "2")
		answer.ReplacedLeaderID = story[1]
		return answer
	}, nil)
	c := clusterOf(t, silent, witness)
	c.choose(map[string]identity{silent: leading("a", "1"), witness: leading("a", "2")})

	err := c.Post(context.Background(), &Server{Endpoint: silent, cluster: c}, Call{Path: "/", Timeout: time.Hour}, nil)
	if !MayHaveBeenApplied(err) || err.Error() != "no answer in time" || asked.Load() < 4 {
		t.Errorf("got %#v after %d questions", err, asked.Load())
	}
}

func TestTheChoiceOfACluster(t *testing.T) {
	c := clusterOf(t, "x", "y", "z")
	stranded := identity{ClusterID: "a", Generation: "1", Voters: 3, VoterID: "1"}
	for _, step := range []struct {
		what    string
		answers map[string]identity
		want    string
	}{
		{"none is live", map[string]identity{"x": stranded}, ""},
		{"two are live", map[string]identity{"x": leading("a", "1"), "y": leading("b", "1")}, "CLUSTERS_DIFFER"},
		{"one is live", map[string]identity{"x": leading("a", "1"), "z": {}}, "a-1"},
		{"it stays with its own", map[string]identity{"x": leading("a", "1"), "y": leading("b", "1")}, "a-1"},
		{"its own is no longer live", map[string]identity{"x": stranded, "y": leading("b", "1")}, "b-1"},
	} {
		err := c.choose(step.answers)
		got := c.choice.chosen.String()
		if err != nil {
			got = AsRefusal(err).Reason
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.what, got, step.want)
		}
	}

	pinned := clusterOf(t, "x", "y")
	pinned.Pin = ParseClusterName("0xB")
	if err := pinned.choose(map[string]identity{"x": leading("a", "1"), "y": leading("b", "1")}); err != nil || pinned.choice.chosen.ID != 0xb {
		t.Errorf("a pinned client has chosen %v: %v", pinned.choice.chosen, err)
	}
}

func TestADenialWithoutATokenLeadsToALogin(t *testing.T) {
	for _, reason := range []string{"PERMISSION_DENIED", "NAMESPACE_CLOSED"} {
		endpoint := fakeServer(t, func() identity { return identity{} }, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != loginPath && r.Header.Get("Authorization") != "t" {
				w.WriteHeader(403)
			}
			fmt.Fprintf(w, `{"token":"t","code":7,"message":"no","details":[{"reason":%q}]}`, reason)
		})
		c := clusterOf(t, endpoint)
		c.User, c.Passwords = "app", []string{"secret"}
		if err := c.Post(context.Background(), &Server{Endpoint: endpoint, cluster: c, isClosed: true}, Call{Path: "/"}, &struct{}{}); err != nil {
			t.Errorf("%s: %v", reason, err)
		}
	}
}

func TestCallsThatGiveUpMoveOnUnlessTheServerAnswersOthers(t *testing.T) {
	c := clusterOf(t, "x", "y")
	f := c.NewFailover()
	busy := f.Server()
	busy.heardAt = time.Now().Add(time.Hour) // However slowly this test runs, the answer is recent.
	if f.OnGivenUp(busy, time.Now().Add(-time.Hour)); f.Server() != busy {
		t.Error("it has left a server that answers")
	}
	busy.onHeard()
	f.OnGivenUp(busy, time.Now())
	time.Sleep(evidentSilence)
	if f.OnGivenUp(busy, time.Now()); f.Server().Endpoint == busy.Endpoint {
		t.Error("the silence of the shortest calls does not add up")
	}
}

func TestErrorsAreClassified(t *testing.T) {
	for _, c := range []struct {
		path       string
		status     int
		body, want string // An empty reason stands for no answer.
	}{
		{"/", 404, `{"error":"A: b","code":5,"message":"A: b","details":[{"reason":"A"}]}`, "A"},
		{"/", 200, `{"error":{"http_code":403,"message":"etcdserver: permission denied"}}`, "PERMISSION_DENIED"},
		{"/", 200, `{"error":{"http_code":400,"message":"what"}}`, "HTTP_400"},
		{"/", 200, `{"error":{"message":"without a status"}}`, ""},
		{"/", 404, `{"error":{"http_code":404,"code":5,"message":"A: b","details":[{"reason":"A"}]}}`, "A"},
		{"/", 401, `{"error":{"http_code":401,"code":16,"message":"etcdserver: invalid auth token"}}`, "UNAUTHENTICATED"},
		{"/", 503, `{"error":{"http_code":503,"code":14,"message":"etcdserver: no leader"}}`, "NO_QUORUM"},
		{"/", 400, `{"code":3,"message":"bad"}`, "GRPC_3"},
		{"/v1/session/break", 404, "not found\n", "NOT_YET"},
		{"/v1/session/break", 404, `{"message":"no such route"}`, "NOT_YET"},
		{"/v1/session/break", 404, "404 page not found", ""},
		{"/", 404, "not found", ""},
		{"/", 429, "slow down", ""},
		{"/", 502, "<html>\xff", ""},
		{"/", 502, `{"details":"text"}`, ""},
		{"/", 504, `{"code":4,"message":"etcdserver: request timed out"}`, ""},
	} {
		got := ""
		if refusal := AsRefusal(errorOf(c.path, c.status, []byte(c.body))); refusal != nil {
			got = refusal.Reason
		}
		if got != c.want {
			t.Errorf("%d %s: got %q, want %q", c.status, c.body, got, c.want)
		}
	}
}
