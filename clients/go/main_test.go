package conclave_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"net/http"
	"os"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"conclave.example/conclave"
	"conclave.example/conclave/conclavetest"
)

// The conformance suite tests the library under faults. These tests are about what is particular to Go, and about
// the calls that the suite does not make.

var (
	server *conclavetest.Server
	ctx    = context.Background()
)

func TestMain(m *testing.M) {
	var err error
	if server, err = conclavetest.Launch(); err != nil {
		log.Fatal(err)
	}
	for _, variable := range []string{"CACERT", "CERT", "KEY", "USER", "PASSWORD", "PASSWORD_FILE", "CLUSTER_ID"} {
		os.Unsetenv("CONCLAVE_" + variable)
	}
	os.Setenv("CONCLAVE_ENDPOINTS", server.Endpoint) // for the examples
	code := m.Run()
	server.Stop()
	if code == 0 && !becomes(func() bool { return leakedGoroutines() == "" }) {
		log.Fatal("goroutines have leaked:\n", leakedGoroutines())
	}
	os.Exit(code)
}

func leakedGoroutines() (leaked string) {
	stacks := make([]byte, 1<<20)
	for _, stack := range strings.Split(string(stacks[:runtime.Stack(stacks, true)]), "\n\n")[1:] {
		if strings.Contains(stack, "conclave.example/") {
			leaked += stack + "\n\n"
		}
	}
	return leaked
}

func becomes(condition func() bool) bool {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if condition() {
			return true
		}
	}
	return false
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	if !becomes(condition) {
		t.Fatal("in vain:", what)
	}
}

func connect(t *testing.T) *conclave.Client { return connectWith(t, server.Config()) }

// connectWith has times that a busy machine does not reach.
func connectWith(t *testing.T, config conclave.Config) *conclave.Client {
	if config.TTL == 0 {
		config.TTL, config.Timeout = time.Minute, time.Minute
	}
	client := must(conclave.Connect(config))
	t.Cleanup(func() { equal(t, client.Close(), nil) })
	return client
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func fails(t *testing.T, err error, reason string, kinds ...error) {
	t.Helper()
	for _, kind := range kinds {
		if !errors.Is(err, kind) || conclave.Reason(err) != reason {
			t.Errorf("got %v, want %q and %s", err, kind, reason)
		}
	}
}

func background(run func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- run() }()
	return result
}

func collect[T any](sequence iter.Seq2[T, error]) (all []T) {
	for value, err := range sequence {
		all = append(all, must(value, err))
	}
	return all
}

// operate makes an operator's call without the library.
func operate(method, format string, arguments ...any) string {
	response := must(http.Post("http://"+server.Endpoint+"/v1/"+method, "", strings.NewReader(fmt.Sprintf(format, arguments...))))
	defer response.Body.Close()
	body := string(must(io.ReadAll(response.Body)))
	if response.StatusCode != 200 {
		panic(body)
	}
	return body
}

var names sync.Map

// nameOf differs between the runs of `go test -count`, which share the server.
func nameOf(t *testing.T) string {
	name, _ := names.LoadOrStore(t, fmt.Sprintf("%s-%p", t.Name(), t))
	return name.(string)
}
