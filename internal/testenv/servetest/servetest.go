//go:build unix

package servetest

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// Patience bounds every wait.
const Patience = time.Minute

var Quiet = slog.New(slog.DiscardHandler)

// Env is the whole environment of each relay. Only TestMain may change it.
var Env = []string{}

// buildDir holds the program. Main removes it.
var buildDir string

// Main runs a package's tests, and then removes the program and the shared database.
func Main(m *testing.M) {
	testenv.Main(pgtest.Main(m), goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(buildDir)
		os.Exit(code)
	}))
}

// root returns the directory of the checkout, which is above that of the running test.
func root() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "sotto")); err == nil {
			break
		}
	}
	return dir
}

var build = sync.OnceValue(func() (err error) {
	if buildDir, err = os.MkdirTemp("", "sotto-cluster"); err != nil {
		return err
	}
	return testenv.Build(filepath.Join(root(), "cmd", "sotto"), buildDir)
})

// Program returns the path of the built program.
func Program(t testing.TB) string {
	require.NoError(t, build())
	return filepath.Join(buildDir, "sotto")
}

// Eventually waits until the condition holds.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(5 * time.Millisecond) {
		require.Less(t, time.Since(start), Patience, "waiting until %s", what)
	}
}

// A Process is one `sotto serve`.
type Process struct {
	t    testing.TB
	path string // of the program
	Addr string
	Args []string
	cmd  *exec.Cmd // nil unless it runs
	log  bytes.Buffer

	exited chan struct{} // closed when cmd has ended

	Metrics string // the address of --metrics
}

// Serve starts the program, and kills it at the end of the test. Without --data or --cluster, the relay is in memory.
func Serve(t testing.TB, args ...string) *Process { return ServeWith(t, Program(t), args...) }

// ServeWith is like Serve for any version of the program. Before 68a70bdd, that needs --data or --cluster.
func ServeWith(t testing.TB, path string, args ...string) *Process {
	p := &Process{t: t, path: path, Addr: testenv.FreeAddress(t), Metrics: testenv.FreeAddress(t)}
	p.Args = append([]string{"serve", "--listen", p.URL(), "--metrics", p.Metrics}, args...)
	if !slices.Contains(args, "--data") && !slices.Contains(args, "--cluster") {
		p.Args = append(p.Args, "--memory")
	}
	t.Cleanup(func() {
		p.Kill()
		assert.NotContains(t, p.log.String(), pgtest.Password)
		if t.Failed() {
			t.Logf("the log of %s:\n%s", p.Addr, &p.log)
		}
	})
	p.Start()
	return p
}

// PID returns the ID of the running process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

func (p *Process) URL() string { return "ws://" + p.Addr }

// Start starts the program, and waits until it is ready. On a busy machine, a node with a short lease can miss its first renewal,
// for which it exits, or another node terminates its connections. It is then started again, as a supervisor would.
func (p *Process) Start() {
	p.t.Helper()
	logged := p.log.Len()
	p.launch()
	Eventually(p.t, p.Addr+" is ready", func() bool {
		select {
		case <-p.exited:
			require.Regexp(p.t, "cannot renew the lease|SQLSTATE 57P01", p.log.String()[logged:], "%s has exited", p.Addr)
			logged = p.log.Len()
			p.launch()
			return false
		default:
			return p.Status("/readyz") == http.StatusOK
		}
	})
}

func (p *Process) launch() {
	cmd, exited := exec.Command(p.path, p.Args...), make(chan struct{})
	cmd.Env, cmd.Stderr = Env, &p.log
	require.NoError(p.t, cmd.Start())
	p.cmd, p.exited = cmd, exited
	go func() {
		defer close(exited)
		_ = cmd.Wait()
	}()
}

func (p *Process) AwaitReady() {
	p.t.Helper()
	Eventually(p.t, p.Addr+" is ready", func() bool { return p.Status("/readyz") == http.StatusOK })
}

var AnyCertificate = &tls.Config{InsecureSkipVerify: true}

var Web = &http.Client{Timeout: Patience, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: AnyCertificate}}

// Status returns the status of a GET, or zero.
func (p *Process) Status(path string) int { return Status("http://" + p.Addr + path) }

func Status(url string) int {
	response, err := Web.Get(url)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	return response.StatusCode
}

// Signal sends a signal. After SIGSTOP it waits until all threads have stopped.
func (p *Process) Signal(s syscall.Signal) {
	require.NoError(p.t, p.cmd.Process.Signal(s))
	for err := error(syscall.EINTR); s == syscall.SIGSTOP && err == syscall.EINTR; {
		_, err = syscall.Wait4(p.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	}
}

func (p *Process) Kill() { p.End(syscall.SIGKILL) }

func (p *Process) End(s syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(s)
		<-p.exited
		p.cmd = nil
	}
}

// StartCluster starts a node for each database URL, in a new schema.
func StartCluster(t testing.TB, urls []string, args ...string) (nodes []*Process) {
	identity := filepath.Join(t.TempDir(), "identity")
	out, err := exec.Command(Program(t), "id", "--identity", identity).CombinedOutput()
	require.NoError(t, err, "%s", out)
	args = append([]string{"--identity", identity, "--cluster-schema", pgtest.Schema()}, args...)
	for _, url := range urls {
		nodes = append(nodes, Serve(t, append([]string{"--cluster", url}, args...)...))
	}
	return nodes
}

// Thrice returns the URLs for three nodes that reach the database in the same way.
func Thrice(url string) []string { return []string{url, url, url} }

// A User is a native client that reconnects quickly.
type User struct {
	*client.Client
	Key crypto.PublicKey
}

// Connect logs a user in and publishes its card.
func Connect(t testing.TB, id *crypto.Identity, dial transport.Dialer) User {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	c, err := client.New(ctx, &client.Config{
		Identity: id, Dial: dial, Logger: Quiet, BackoffMin: 20 * time.Millisecond, BackoffMax: 200 * time.Millisecond,
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	require.NoError(t, c.PublishCard(ctx))
	return User{c, id.Public()}
}

// Scrape returns a page of the metrics listener.
func (p *Process) Scrape(path string) string {
	response, err := Web.Get("http://" + p.Metrics + path)
	require.NoError(p.t, err)
	defer response.Body.Close()
	require.Equal(p.t, http.StatusOK, response.StatusCode)
	body, err := io.ReadAll(response.Body)
	require.NoError(p.t, err)
	return string(body)
}
