// Package testserver is what Kubernetes' storage tests start their servers with: here `conclave start`, a process for
// each server that a test asks for. It stands in the place of their package of this name, which runs etcd inside the
// test, and has the functions that they call.
package testserver

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

const (
	startLimit = 30 * time.Second
	stopLimit  = 10 * time.Second
)

// NewTestConfig is the settings of a server, for the test to change: see arguments for those that count.
func NewTestConfig(testing.TB) *embed.Config {
	return embed.NewConfig()
}

// arguments is the command line that means the same to Conclave.
func arguments(t testing.TB, config *embed.Config) []string {
	list := []string{"start", "--data", t.TempDir(), "--client-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0",
		"--log-level", "error", "--log-segment-mib", "9"}
	if config != nil && config.WatchProgressNotifyInterval != embed.NewConfig().WatchProgressNotifyInterval {
		list = append(list, "--watch-progress-notify-interval", config.WatchProgressNotifyInterval.String())
	}
	return list
}

// RunEtcd starts a server that ends with the test, and returns a client of it whose reads are counted, as the tests
// expect. Without a config it is as servers are by default.
func RunEtcd(t testing.TB, config *embed.Config) *kubernetes.Client {
	t.Helper()
	endpoint := start(t, exec.Command(os.Getenv("CONCLAVE"), arguments(t, config)...))
	client, err := kubernetes.New(clientv3.Config{
		Endpoints:   []string{"http://" + endpoint},
		DialTimeout: startLimit,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		t.Fatalf("no client of %s: %v", endpoint, err)
	}
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.Kubernetes = lists
	client.KV = storagetesting.NewKVRecorder(client.KV, lists)
	return client
}

// start runs the server and returns where it listens for clients.
func start(t testing.TB, command *exec.Cmd) string {
	t.Helper()
	command.Stderr = os.Stderr
	out, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatalf("cannot start $CONCLAVE: %v", err)
	}
	t.Cleanup(func() { stop(t, command) })

	line := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(out).ReadString('\n')
		line <- text
	}()
	select {
	case text := <-line:
		for _, word := range strings.Fields(text) {
			if endpoint, found := strings.CutPrefix(word, "client="); found {
				awaitHealth(t, endpoint)
				t.Logf("conclave serves at %s", endpoint)
				return endpoint
			}
		}
		t.Fatalf("the server ended, or said %q", text)
	case <-time.After(startLimit):
		t.Fatalf("the server was not ready within %v", startLimit)
	}
	return ""
}

// awaitHealth returns once the server has a leader: itself. The tests expect one that answers.
func awaitHealth(t testing.TB, endpoint string) {
	t.Helper()
	for end := time.Now().Add(startLimit); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		answer, err := http.Get("http://" + endpoint + "/health")
		if err != nil {
			continue
		}
		answer.Body.Close()
		if answer.StatusCode == http.StatusOK {
			return
		}
	}
	t.Fatalf("%s was not healthy within %v", endpoint, startLimit)
}

func stop(t testing.TB, command *exec.Cmd) {
	// An error says that it has ended already; then so does Wait.
	_ = command.Process.Signal(syscall.SIGTERM)
	killer := time.AfterFunc(stopLimit, func() { _ = command.Process.Kill() })
	defer killer.Stop()
	if err := command.Wait(); err != nil {
		t.Errorf("the server did not end as it should: %v", err)
	}
}
