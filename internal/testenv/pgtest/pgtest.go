// Package pgtest runs temporary PostgreSQL servers on loopback for tests. It uses the programs of
// an installed PostgreSQL. Without them a test is skipped, or fails if SOTTO_REQUIRE_TOOLS is set.
//
// Most tests use the [Shared] server with a [Schema] of their own. A test that stops or
// reconfigures its server calls [New].
package pgtest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// Password is the password in [Server.URL], so that tests can check that it is never printed. The
// server trusts the superuser, postgres, and checks the passwords of all other roles.
const Password = "pgtest-secret"

// Options configures a server. A nil *Options is equivalent to the zero value.
type Options struct {
	Fsync    bool     // write durably, as a benchmark should
	TLS      bool     // offer TLS; see Server.Certificate
	Settings []string // additional lines for postgresql.conf
}

// A Server is a PostgreSQL server with its own directory and port. It is stopped and its directory
// is removed when the test process ends, even if that is killed.
type Server struct {
	dir      string
	port     int
	release  func() // the port, which stays reserved while the server is stopped
	tls      bool
	watchdog *exec.Cmd
	lifeline io.Closer // the watchdog's standard input
}

// binDir returns the directory of PostgreSQL's programs, or "".
var binDir = sync.OnceValue(func() string {
	if !supported {
		return ""
	}
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path)
		}
	}
	if paths, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(paths) > 0 {
		return filepath.Dir(slices.Max(paths))
	}
	return ""
})

const notInstalled = "PostgreSQL is not installed: initdb is neither on PATH nor in /usr/lib/postgresql"

// Require skips or fails the test if PostgreSQL is not installed. It also makes it a long test; see [testenv.Long].
func Require(t testing.TB) {
	t.Helper()
	testenv.Long(t)
	if binDir() == "" {
		missing(t, notInstalled)
	}
}

func missing(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("SOTTO_REQUIRE_TOOLS") != "" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

var shared struct {
	sync.Mutex
	server *Server
}

// Shared returns the server that the tests of this process share, and starts it if necessary.
// TestMain should call [Main] or [StopShared].
func Shared(t testing.TB) *Server {
	t.Helper()
	Require(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.server == nil {
		s, err := create(nil, copyTemplate)
		check(t, err)
		shared.server = s
	}
	return shared.server
}

// StopShared stops the shared server, if it is running.
func StopShared() {
	shared.Lock()
	defer shared.Unlock()
	if shared.server != nil {
		shared.server.remove()
		shared.server = nil
	}
}

// Main wraps m so that its Run method stops the shared server at the end:
//
//	func TestMain(m *testing.M) { goleak.VerifyTestMain(pgtest.Main(m)) }
func Main(m *testing.M) interface{ Run() int } { return runner{m} }

type runner struct{ m *testing.M }

func (r runner) Run() int {
	defer StopShared()
	return r.m.Run()
}

var schemas atomic.Int64

// Schema returns a schema name that this process has not used yet.
func Schema() string { return fmt.Sprintf("test_%d", schemas.Add(1)) }

// Launch starts a server outside of a test, and returns the function that removes it.
func Launch(o *Options) (_ *Server, remove func(), err error) {
	if binDir() == "" {
		return nil, nil, errors.New(notInstalled)
	}
	s, err := create(o, copyTemplate)
	if err != nil {
		return nil, nil, err
	}
	return s, s.remove, nil
}

// New starts a server that is removed at the end of the test.
func New(t testing.TB, o *Options) *Server {
	t.Helper()
	Require(t)
	s, err := create(o, copyTemplate)
	check(t, err)
	t.Cleanup(s.remove)
	return s
}

// Standby starts a streaming replica of s that is removed at the end of the test. If synchronous
// is set, commits on s wait for it from then on.
func (s *Server) Standby(t testing.TB, synchronous bool) *Server {
	t.Helper()
	standby, err := create(nil, func(standby *Server) error {
		_, err := standby.run("pg_basebackup", "-d", s.URL(), "-D", standby.data(), "-R", "--no-sync", "--checkpoint=fast")
		return err
	})
	check(t, err)
	t.Cleanup(standby.remove)
	if synchronous {
		s.SQL(t, "ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")
		// Each look needs a new statement, because a running one does not see the new setting.
		for start := time.Now(); s.SQL(t, "SELECT sync_state FROM pg_stat_replication") != "sync"; time.Sleep(10 * time.Millisecond) {
			if time.Since(start) > time.Minute {
				t.Fatal("pgtest: the standby does not become synchronous")
			}
		}
	}
	return standby
}

// Addr returns the server's host and port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// URL returns the superuser's URL for the database postgres.
func (s *Server) URL() string { return URL(s.Addr()) }

// URL is like [Server.URL] for other addresses, such as a proxy's, or a primary's and a standby's.
func URL(addrs ...string) string {
	return "postgres://postgres:" + Password + "@" + strings.Join(addrs, ",") + "/postgres?sslmode=disable"
}

// SQL runs statements as the superuser and returns their rows, one per line, with "|" between columns.
func (s *Server) SQL(t testing.TB, statements string) string {
	t.Helper()
	cmd := s.command(filepath.Join(binDir(), "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", "-d", s.URL())
	cmd.Stdin = strings.NewReader(statements)
	out, err := output(cmd)
	check(t, err)
	return out
}

// Stop shuts the server down cleanly, ending all sessions.
func (s *Server) Stop(t testing.TB) { t.Helper(); check(t, s.control("stop", "-m", "fast")) }

// Crash stops the server without a checkpoint, so that it recovers at the next Start.
func (s *Server) Crash(t testing.TB) { t.Helper(); check(t, s.control("stop", "-m", "immediate")) }

// Start starts a stopped server on the same port, and waits until it accepts connections.
func (s *Server) Start(t testing.TB) { t.Helper(); check(t, s.start()) }

// Promote turns a standby into a primary, and waits until it accepts writes.
func (s *Server) Promote(t testing.TB) { t.Helper(); check(t, s.control("promote")) }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal("pgtest:", err)
	}
}

// watchdogScript waits until its standard input is closed, which the kernel does at the latest when
// the test process ends.
const watchdogScript = `trap '' HUP INT TERM; read line; "$1" stop -m immediate -D "$2/data"; rm -rf "$2"`

// newServer returns a server that has only its directory and its watchdog.
func newServer() (*Server, error) {
	dir, err := os.MkdirTemp("", "pgtest")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	s.watchdog = s.command("/bin/sh", "-c", watchdogScript, "sh", filepath.Join(binDir(), "pg_ctl"), dir)
	if s.lifeline, err = s.watchdog.StdinPipe(); err == nil {
		err = chown(dir)
	}
	if err == nil {
		err = s.watchdog.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

// create starts a server whose data directory is made by fill.
func create(o *Options, fill func(*Server) error) (*Server, error) {
	s, err := newServer()
	if err != nil {
		return nil, err
	}
	if s.port, s.release, err = testenv.ReservePort(); err == nil {
		err = fill(s)
	}
	if err == nil {
		err = s.configureAndStart(cmp.Or(o, new(Options)))
	}
	if err != nil {
		s.remove()
		return nil, err
	}
	return s, nil
}

// template returns a server that is never started. Copying its data is much cheaper than running initdb again.
var template = sync.OnceValues(func() (*Server, error) {
	s, err := newServer()
	if err == nil {
		_, err = s.run("initdb", "-D", s.data(), "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	}
	return s, err
})

func copyTemplate(s *Server) error {
	from, err := template()
	if err != nil {
		return err
	}
	if _, err := output(s.command("cp", "-Rp", from.data(), s.data())); err != nil {
		return err
	}
	const hba = "host all,replication postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
	return os.WriteFile(filepath.Join(s.data(), "pg_hba.conf"), []byte(hba), 0o600)
}

func (s *Server) configureAndStart(o *Options) error {
	settings := append([]string{
		"listen_addresses = '127.0.0.1'",
		"unix_socket_directories = ''",
		"max_connections = 200",
		"dynamic_shared_memory_type = mmap", // in the data directory, so that nothing outlives it
		fmt.Sprintf("fsync = %t", o.Fsync),
	}, o.Settings...)
	if s.tls = o.TLS; s.tls {
		if err := s.writeCertificate(); err != nil {
			return err
		}
		settings = append(settings, "ssl = on", "ssl_cert_file = '../"+certificateFile+"'", "ssl_key_file = '../"+certificateFile+"'")
	}
	if err := os.WriteFile(filepath.Join(s.data(), "postgresql.conf"), []byte(strings.Join(settings, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	return s.start()
}

func (s *Server) start() error {
	log := filepath.Join(s.dir, "log")
	err := s.control("start", "-l", log, "-o", fmt.Sprintf("-p %d", s.port))
	if err != nil {
		text, _ := os.ReadFile(log)
		return fmt.Errorf("%w\n%s", err, text)
	}
	return nil
}

func (s *Server) remove() {
	_ = s.lifeline.Close()
	_ = s.watchdog.Wait()
	if s.release != nil {
		s.release()
	}
}

func (s *Server) data() string { return filepath.Join(s.dir, "data") }

// writeFile writes a file in the server's directory that only the server's user can read.
func (s *Server) writeFile(name, text string) error {
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	return chown(path)
}

func (s *Server) control(args ...string) error {
	_, err := s.run("pg_ctl", append(args, "-w", "-D", s.data())...)
	return err
}

func (s *Server) run(program string, args ...string) (string, error) {
	return output(s.command(filepath.Join(binDir(), program), args...))
}

func (s *Server) command(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, args...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "LC_ALL=C"} // without the user's PG variables
	cmd.SysProcAttr = processAttributes()
	return cmd
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", filepath.Base(cmd.Path), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
