// Package natstest runs temporary NATS servers on loopback for tests. It uses the installed
// nats-server, which keeps that out of the module. Without one a test is skipped, or fails if
// SOTTO_REQUIRE_TOOLS is set.
package natstest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func program() (string, error) {
	for _, name := range []string{"nats-server", "/usr/sbin/nats-server"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("nats-server is not installed")
}

// A Server is a NATS server that is stopped at the end of its test.
type Server struct {
	Addr string // host and port
	URL  string

	t       testing.TB
	program string
	config  string // path
	stop    func()
}

// Start starts a server. settings are additional lines of its configuration file.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	testenv.Long(t)
	path, err := program()
	if err != nil {
		if os.Getenv("SOTTO_REQUIRE_TOOLS") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	addr := testenv.FreeAddress(t)
	s := &Server{Addr: addr, URL: "nats://" + addr, t: t, program: path, config: filepath.Join(t.TempDir(), "nats.conf")}
	config := fmt.Sprintf("listen: %q\n%s\n", addr, strings.Join(settings, "\n"))
	if err := os.WriteFile(s.config, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	s.Restart()
	return s
}

// Stop kills the server, if it is running.
func (s *Server) Stop() {
	if s.stop != nil {
		s.stop()
		s.stop = nil
	}
}

// Restart stops the server if necessary, and starts it on the same port.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	cmd := exec.Command(s.program, "-c", s.config)
	endWithParent(cmd)
	log, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	var drain sync.WaitGroup
	s.stop = func() {
		_ = cmd.Process.Kill()
		drain.Wait()
		_ = cmd.Wait()
	}
	var text strings.Builder
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if strings.Contains(lines.Text(), "Server is ready") {
			drain.Go(func() { _, _ = io.Copy(io.Discard, log) })
			return
		}
		fmt.Fprintln(&text, lines.Text())
	}
	s.t.Fatalf("nats-server has exited:\n%s", &text)
}
