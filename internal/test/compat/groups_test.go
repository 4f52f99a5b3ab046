//go:build long || medium

package compat

import (
	"bufio"
	"context"
	_ "embed"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/tcp"
)

//go:embed testdata/hostedpeer/main.go
var hostedPeerSource string

// A host is a relay that can be restarted at the same address with other data.
type host struct {
	*testing.T
	program      string // a released one, or empty for the current code
	address      string
	identityFile string
	data         string
	stop         func()
}

func newHost(t *testing.T, program string) *host {
	h := &host{T: t, program: program, address: testenv.FreeAddress(t), identityFile: filepath.Join(t.TempDir(), "identity")}
	h.start(t.TempDir())
	return h
}

func (h *host) start(data string) {
	h.data = data
	if h.program == "" {
		db := must(disk.Open(data, nil))
		server := &relay.Server{Inbox: db.Inbox(), State: db.State(), Limits: relay.Limits{Unmetered: true}, Logger: slog.New(slog.DiscardHandler)}
		l := tcp.NewListener(must(net.Listen("tcp", h.address)), brepconn.Framing{}, nil)
		served := make(chan error, 1)
		go func() { served <- server.Serve(l, brep.Dialect{Identity: relayID, Durable: true, Logs: true}) }()
		h.stop = sync.OnceFunc(func() {
			_ = server.Close()
			<-served
			require.NoError(h, db.Close())
		})
	} else {
		cmd := exec.Command(h.program, "serve", "--listen", "tcp://"+h.address+"?dialect=brep",
			"--data", data, "--identity", h.identityFile, "--limits", "off", "--log-level", "warn")
		cmd.Env, cmd.Stderr = []string{}, h.Output()
		require.NoError(h, cmd.Start())
		h.stop = sync.OnceFunc(func() {
			_ = cmd.Process.Kill() // what it has confirmed is durable
			_ = cmd.Wait()
		})
	}
	h.Cleanup(h.stop)
}

// backup restarts the relay, and returns a copy of its data.
func (h *host) backup() string {
	h.stop()
	backup := h.TempDir()
	require.NoError(h, os.CopyFS(backup, os.DirFS(h.data)))
	h.start(h.data)
	return backup
}

func (h *host) restartWith(data string) {
	h.stop()
	h.start(data)
}

// A process is a running testdata/hostedpeer.
type process struct {
	*testing.T
	number byte
	name   string // for messages
	in     io.Writer
	out    *bufio.Scanner
}

// try gives the client a command, and returns its answer or error.
func (p *process) try(words ...any) (answer string, ok bool) {
	must(fmt.Fprintln(p.in, words...))
	require.True(p, p.out.Scan(), "%s did not answer %v", p.name, words)
	return p.out.Text(), !strings.HasPrefix(p.out.Text(), "error:")
}

// do is try for a command that must succeed.
func (p *process) do(words ...any) string {
	p.Helper()
	answer, ok := p.try(words...)
	require.True(p, ok, "%s: %v: %s", p.name, words, answer)
	return answer
}

// await repeats a command until its answer is the wanted one.
func (p *process) await(command, want string) {
	p.Helper()
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		if answer, _ := p.try(command); answer == want {
			return
		} else if time.Since(start) > time.Minute {
			require.Equal(p, want, answer, "%s: %s", p.name, command)
		}
	}
}

// A team is a hosted group whose members are processes of two programs.
type team struct {
	*host
	programs [2]string
	id       string
	started  byte

	owner, admin *process
	regulars     []*process // plain members who stay
	guests       []*process // plain members who are replaced by each change
	removed      []*process
	entries      []string // what the log should have
	words        int
}

// launch starts a client, which is not yet a member.
func (m *team) launch(program string) *process {
	m.started++
	p := &process{T: m.T, number: 100 + m.started}
	p.name = fmt.Sprintf("client %d (%s)", p.number, filepath.Base(program))
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	cmd := exec.CommandContext(ctx, program, m.address, fmt.Sprint(p.number))
	cmd.Stderr = m.Output()
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	require.NoError(m, cmd.Start())
	m.Cleanup(func() {
		defer cancel()
		_ = in.Close()
		require.NoError(m, cmd.Wait())
	})
	p.in, p.out = in, bufio.NewScanner(out)
	require.True(m, p.out.Scan(), "%s did not log in", p.name)
	return p
}

// add starts a client of each of the programs, and lets the owner or the admin add them.
func (m *team) add(by *process, programs ...string) (added []*process) {
	for _, program := range programs {
		p := m.launch(program)
		p.do("open", m.owner.number, m.id)
		by.do("add", p.number)
		added = append(added, p)
	}
	return added
}

// replaceGuests lets the owner or the admin add a member of each version, and remove one of each.
func (m *team) replaceGuests(by *process) {
	m.Helper()
	former := m.guests
	m.guests = m.add(by, m.programs[:]...)
	for _, p := range former {
		by.do("remove", p.number)
	}
	m.removed = append(m.removed, former...)
	m.check(by)
}

// check waits until all members agree with one of them. Each must then get what each publishes and appends,
// and those who were removed must be shut out.
func (m *team) check(informed *process) {
	m.Helper()
	all := slices.Concat([]*process{m.owner, m.admin}, m.regulars, m.guests)
	var listed []string
	for _, p := range all[1:] {
		listed = append(listed, identity(p.number).Public().String())
	}
	slices.Sort(listed)
	for _, p := range all {
		p.await("members", strings.Join(listed, " "))
		p.await("epoch", informed.do("epoch")) // before it opens the log, which would fetch the key
		p.await("read", strings.Join(m.entries, " "))
	}
	for _, p := range all {
		p.do("subscribe")
	}
	for _, writer := range all {
		m.words++
		word := fmt.Sprint("word-", m.words)
		writer.do("publish", word)
		writer.do("append", word)
		m.entries = append(m.entries, word)
		for _, p := range all {
			require.Equal(m, word, p.do("next"), p.name)
		}
	}
	for _, p := range m.removed {
		p.await("removed", "true")
		for _, command := range []string{"subscribe", "publish intruder", "append intruder", "read"} {
			answer, ok := p.try(command)
			require.False(m, ok, "%s was removed, but can %s: %s", p.name, command, answer)
		}
	}
	for _, p := range all {
		require.Equal(m, strings.Join(m.entries, " "), p.do("read"), p.name)
		require.Equal(m, strings.Join(listed, " "), p.do("members"), p.name)
	}
}

// run takes the group through changes by its owner and its admin, and through the loss of the relay's data.
// All members stay online.
func (m *team) run(owner, admin string) {
	m.owner = m.launch(owner)
	m.id = m.owner.do("create")
	m.admin = m.add(m.owner, admin)[0]
	m.regulars = m.add(m.owner, m.programs[:]...)
	m.owner.do("admins", m.admin.number)
	m.replaceGuests(m.owner)
	backup, entries := m.backup(), slices.Clone(m.entries)
	m.replaceGuests(m.admin)
	m.replaceGuests(m.owner)

	m.Log("restoring the relay")
	m.restartWith(backup)
	m.entries = entries
	m.check(m.owner)
	m.replaceGuests(m.admin)

	m.Log("emptying the relay")
	m.restartWith(m.TempDir())
	m.entries = nil
	m.check(m.owner)
	m.replaceGuests(m.owner)
	m.replaceGuests(m.admin)
}

// currentPeer builds testdata/hostedpeer against the current code.
func currentPeer(t *testing.T) string {
	dir := t.TempDir()
	require.NoError(t, testenv.Build(must(filepath.Abs("testdata/hostedpeer")), dir))
	return filepath.Join(dir, "hostedpeer")
}

func TestReleaseInHostedGroup(t *testing.T) {
	released := build(t, Latest, hostedPeerSource)
	current := currentPeer(t)
	mixed := func(t *testing.T) *team { return &team{host: newHost(t, ""), programs: [2]string{released, current}} }
	t.Run("as owner and member", func(t *testing.T) { mixed(t).run(released, current) })
	t.Run("as admin and member", func(t *testing.T) { mixed(t).run(current, released) })
}

func TestReleaseAsHostOfGroup(t *testing.T) {
	program := Program(t)
	current := currentPeer(t)
	m := &team{host: newHost(t, program), programs: [2]string{current, current}}
	m.run(current, current)
}
