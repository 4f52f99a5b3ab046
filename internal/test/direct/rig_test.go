//go:build (long || medium) && linux

package direct

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// What the commands print about their path.
const (
	saysDirect  = "direct path to"
	saysRelayed = "through the relay"
)

// A user runs the program on a host, with a home directory of their own.
type user struct {
	*netns.Host
	t             *testing.T
	program, home string
	wrapper       []string // a command that runs the program
	flags         []string // for expose, connect, share and get
}

func newUser(t *testing.T, h *netns.Host, flags ...string) *user {
	return &user{Host: h, t: t, program: servetest.Program(t), home: t.TempDir(), flags: flags}
}

// commandLine returns the words that run a command of the program with the user's flags.
func (u *user) commandLine(args ...string) []string {
	return slices.Concat(u.wrapper, []string{u.program}, args, u.flags)
}

func (u *user) address() string {
	var id struct{ Address string }
	require.NoError(u.t, json.Unmarshal(u.run(u.program, "id", "--json"), &id))
	return id.Address
}

// run runs a command to its successful end, and returns its output.
func (u *user) run(words ...string) []byte {
	p := u.start(words...)
	output, err := io.ReadAll(p.stdout)
	require.NoError(u.t, err)
	require.NoError(u.t, p.cmd.Wait(), words)
	return output
}

// A process is killed when its test ends, or has taken far too long.
type process struct {
	t       *testing.T
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	stdout  io.Reader
	logFile string // its standard error
}

func (u *user) start(words ...string) *process {
	t := u.t
	ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
	t.Cleanup(cancel)
	log, err := os.CreateTemp(u.home, "stderr")
	require.NoError(t, err)
	defer log.Close()
	p := &process{t: t, cmd: exec.CommandContext(ctx, words[0], words[1:]...), logFile: log.Name()}
	p.cmd.Dir, p.cmd.Env, p.cmd.Stderr = u.home, []string{"HOME=" + u.home}, log
	p.stdin, err = p.cmd.StdinPipe()
	require.NoError(t, err)
	p.stdout, err = p.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, u.Start(p.cmd))
	t.Cleanup(func() {
		p.kill()
		if log := p.log(); t.Failed() && log != "" {
			t.Logf("%s on %v:\n%s", words, u.Addr, log)
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.logFile) // a failure shows as a missing line
	return string(text)
}

func (p *process) says(text string) bool { return strings.Contains(p.log(), text) }

func (p *process) await(text string) {
	p.t.Helper()
	servetest.Eventually(p.t, p.cmd.String()+" says "+text, func() bool { return p.says(text) })
}

// A world is a network with a relay on its public segment.
type world struct {
	*netns.Network
	t        *testing.T
	operator *user
	relay    *process
	url      string
}

const stunPort = "3478"

// newWorld starts a relay with these flags.
func newWorld(t *testing.T, flags ...string) *world {
	n := netns.ForTest(t)
	w := &world{Network: n, t: t, operator: newUser(t, addHost(t, n), flags...)}
	w.url = "ws://" + w.operator.Addr.String() + ":8080"
	w.startRelay()
	return w
}

func withSTUN(t *testing.T) *world { return newWorld(t, "--stun", ":"+stunPort) }

func withoutSTUN(t *testing.T) *world { return newWorld(t) }

func (w *world) startRelay() {
	ready := filepath.Join(w.t.TempDir(), "ready")
	serve := w.operator.commandLine("serve", "--memory", "--listen", w.url, "--identity", "identity", "--ready", ready)
	w.relay = w.operator.start(serve...)
	servetest.Eventually(w.t, "the relay is ready", func() bool {
		_, err := os.Stat(ready)
		return err == nil
	})
}

// oneLAN returns two users who allow direct paths, behind one router.
func (w *world) oneLAN(uplink netns.Link) (a, b *user) {
	lan := addLAN(w.t, w.Network, netns.Drop, uplink)
	return newUser(w.t, addHost(w.t, lan), "--direct"), newUser(w.t, addHost(w.t, lan), "--direct")
}

// behind returns a user who allows direct paths, behind a router of their own.
func (w *world) behind(nat netns.NAT, uplink netns.Link) *user {
	return newUser(w.t, addHost(w.t, addLAN(w.t, w.Network, nat, uplink)), "--direct")
}

// relayedDuring returns how many bytes reach the relay while f runs.
func (w *world) relayedDuring(f func()) int {
	before, err := w.operator.Received()
	require.NoError(w.t, err)
	f()
	after, err := w.operator.Received()
	require.NoError(w.t, err)
	return int(after - before)
}

// completesWithoutRelay kills the relay, runs f and starts the relay again. It reports whether f
// ended before that. If a busy machine has starved the path just before, f needs the relay.
func (w *world) completesWithoutRelay(f func() error) (completed bool) {
	w.relay.kill()
	result := make(chan error, 1)
	go func() { result <- f() }()
	var err error
	select {
	case err = <-result:
		completed = true
		w.startRelay()
	case <-time.After(5 * time.Second):
		w.startRelay()
		err = <-result
	}
	require.NoError(w.t, err)
	return completed
}
