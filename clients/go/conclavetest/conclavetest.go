// Package conclavetest runs a throw-away Conclave server for tests.
//
//	func TestBackup(t *testing.T) {
//		client := conclavetest.Start(t).Connect(t)
//		...
//	}
//
// The server is the program that CONCLAVE_BINARY names, or else `conclave` on the PATH. It listens on free ports of
// loopback, and starts with 36 MiB in the directory for temporary files.
package conclavetest

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"conclave.example/conclave"
)

const startTimeout = time.Minute

// A Server is a cluster of one.
type Server struct {
	Endpoint  string // HOST:PORT
	directory string
	process   *exec.Cmd
}

// Start runs a server until the test ends. The flags are further ones of `conclave start`.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	server, err := Launch(flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	return server
}

// Launch is [Start] for a TestMain, which must call [Server.Stop].
func Launch(flags ...string) (*Server, error) {
	binary, err := exec.LookPath(cmp.Or(os.Getenv("CONCLAVE_BINARY"), "conclave"))
	if err != nil {
		return nil, fmt.Errorf("conclavetest: install conclave, or set CONCLAVE_BINARY: %w", err)
	}
	directory, err := os.MkdirTemp("", "conclavetest-")
	if err != nil {
		return nil, fmt.Errorf("conclavetest: %w", err)
	}
	s := &Server{directory: directory, process: exec.Command(binary, append([]string{"start", "--data", filepath.Join(directory, "data"),
		"--client-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"}, flags...)...)}
	if err := s.start(); err != nil {
		log, _ := os.ReadFile(filepath.Join(directory, "log"))
		s.Stop()
		return nil, fmt.Errorf("conclavetest: cannot start %s: %w\n%s", binary, err, log)
	}
	return s, nil
}

func (s *Server) start() error {
	log, err := os.Create(filepath.Join(s.directory, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	s.process.Stderr = log
	// These would be taken for flags.
	s.process.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "CONCLAVE_") })
	s.process.Env = append(s.process.Env, "CONCLAVE_LOG_SEGMENT_MIB=9")
	endWithParent(s.process)
	output, err := s.process.StdoutPipe()
	if err != nil {
		return err
	}
	if err := s.process.Start(); err != nil {
		return err
	}
	defer time.AfterFunc(startTimeout, func() { s.process.Process.Kill() }).Stop()
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), "ready client="); ok {
			s.Endpoint, _, _ = strings.Cut(rest, " ")
			return nil
		}
	}
	return fmt.Errorf("it has ended, or was not ready within %v", startTimeout)
}

// Config describes a client of this server, whatever the environment says.
func (s *Server) Config() conclave.Config {
	return conclave.Config{Endpoints: []string{s.Endpoint}, IgnoreEnvironment: true}
}

// Connect returns a new client, which is closed when the test ends. The test fails if its work does not stop then.
func (s *Server) Connect(t testing.TB) *conclave.Client {
	t.Helper()
	client, err := conclave.Connect(s.Config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// Stop kills the server and deletes its files. A test may call it early, to see what its code does in an outage.
func (s *Server) Stop() {
	if s.process.Process != nil && s.process.ProcessState == nil {
		s.process.Process.Kill()
		s.process.Wait()
	}
	os.RemoveAll(s.directory)
}
