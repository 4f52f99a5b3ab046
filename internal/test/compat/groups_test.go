//go:build long || medium

package compat

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/tcp"
)

//go:embed testdata/peer/main.go
var peerSource string

//go:embed testdata/hostedpeer/main.go
var hostedPeerSource string

// withRosters lists the releases that have rosters and logs.
var withRosters = Commits[2:]

// releasedPeer is the number of the released client's identity.
const releasedPeer = 20

// A meeting is a current relay with a released client.
type meeting struct {
	*testing.T
	ctx     context.Context
	address string
	in      io.Writer
	out     *bufio.Scanner
}

func newMeeting(t *testing.T, program string) *meeting {
	m := newEmptyMeeting(t)
	m.startReleased(program)
	return m
}

// newEmptyMeeting starts only the relay.
func newEmptyMeeting(t *testing.T) *meeting {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	server := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	go func() {
		_ = server.Serve(tcp.NewListener(l, brepconn.Framing{}, nil), brep.Dialect{Identity: relayID, Logs: true})
	}()
	t.Cleanup(func() { _ = server.Close() })
	return &meeting{T: t, ctx: ctx, address: l.Addr().String()}
}

func (m *meeting) startReleased(program string) {
	cmd := exec.CommandContext(m.ctx, program, m.address, fmt.Sprint(releasedPeer))
	cmd.Stderr = m.Output()
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	require.NoError(m, cmd.Start())
	m.Cleanup(func() {
		_ = in.Close()
		require.NoError(m, cmd.Wait())
	})
	m.in, m.out = in, bufio.NewScanner(out)
	require.True(m, m.out.Scan(), "the released client did not log in")
}

// do gives the released client a command, and returns its answer.
func (m *meeting) do(words ...any) string {
	must(fmt.Fprintln(m.in, words...))
	require.True(m, m.out.Scan(), "no answer to %v", words)
	return m.out.Text()
}

func (m *meeting) client(n byte) *client.Client {
	c := must(client.New(m.ctx, &client.Config{
		Identity: identity(n), Dial: tcp.Dialer(m.address, brepconn.Framing{}, nil), Logger: slog.New(slog.DiscardHandler),
		AcceptGroup: func(context.Context, client.Invitation) bool { return true },
	}))
	m.Cleanup(func() { _ = c.Close() })
	return c
}

func (m *meeting) until(what string, done func() bool) {
	for !done() {
		require.NoError(m, m.ctx.Err(), "waiting for %s", what)
		time.Sleep(5 * time.Millisecond)
	}
}

// talk waits until the released client and c have the same key, and exchanges publications between them.
func (m *meeting) talk(c *client.Client, g *client.Group) {
	m.until("the same key", func() bool { epoch, _ := g.Epoch(); return epoch > 0 && m.do("epoch") == fmt.Sprint(epoch) })
	m.do("subscribe", "to/old")
	sub := must(g.Topics(client.NamesBlinded).Subscribe(m.ctx, "to/new"))
	defer sub.Close()
	must(g.Topics(client.NamesBlinded).Publish(m.ctx, "to/old", []byte("ping")))
	require.Equal(m, "ping", m.do("next"))
	m.do("publish", "to/new", "pong")
	for p, err := range sub.Messages(m.ctx) {
		if !must(p, err).Gap {
			require.Equal(m, "pong", string(p.Data))
			break
		}
	}
}

func TestReleaseAsMember(t *testing.T) {
	each(t, Commits, peerSource, func(t *testing.T, program string) {
		m, old := newMeeting(t, program), identity(releasedPeer).Public()
		owner, admin := m.client(1), m.client(2)
		g := must(owner.NewGroup(m.ctx))
		id := g.ID()
		require.NoError(t, g.Add(m.ctx, old, identity(2).Public(), identity(3).Public()))
		m.do("open", 1, hex.EncodeToString(id[:]))
		m.talk(owner, g)
		require.NoError(t, g.Remove(m.ctx, identity(3).Public()))
		m.talk(owner, g)

		require.NoError(t, g.SetAdmins(m.ctx, identity(2).Public()))
		admins := admin.Group(g.Owner(), id)
		require.NoError(t, admins.Remove(m.ctx))
		m.talk(admin, admins)

		require.NoError(t, admins.Remove(m.ctx, old))
		m.until("the owner's roster", func() bool { return len(g.Members()) == 1 })
		if slices.Contains(withRosters, path.Base(t.Name())) { // late news of the removal would end its next subscription
			m.until("the removal", func() bool { return m.do("epoch") == "0" })
		}
		require.NoError(t, admins.Add(m.ctx, old))
		// Until fa4b8bfe, a client that gets its new key by letter may report the removal until it has the roster.
		m.until("the addition", func() bool { return m.do("settled") == "true" })
		m.talk(admin, admins)
		require.Equal(t, "0 letters, 0 dropped", m.do("stats"))
	})
}

func TestReleaseAsOwner(t *testing.T) {
	each(t, Commits, peerSource, func(t *testing.T, program string) {
		m := newMeeting(t, program)
		member, leaver := m.client(1), m.client(2)
		owner, id := identity(releasedPeer).Public(), crypto.GroupID(must(hex.DecodeString(m.do("create"))))
		g, left := member.Group(owner, id), leaver.Group(owner, id)
		hasRosters := slices.Contains(withRosters, path.Base(t.Name()))
		// An owner of a673ede can send the rosters of overlapping changes out of order. A member takes that for a
		// restored backup, and sends evidence, which that release drops.
		settle := func(g *client.Group, members int) {
			m.until("the roster", func() bool { return !hasRosters || len(g.Members()) == members })
		}
		m.do("add", 1)
		settle(g, 1)
		m.do("add", 2)
		settle(g, 2)
		settle(left, 2)
		m.talk(leaver, left)
		require.NoError(t, left.Leave(m.ctx))
		settle(g, 1)
		m.do("remove", 2)
		m.talk(member, g)
		if hasRosters {
			require.Equal(t, []crypto.PublicKey{identity(1).Public()}, g.Members())
		} else {
			require.Empty(t, g.Members())
		}
		require.Equal(t, "0 letters, 0 dropped", m.do("stats"))
	})
}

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
	quit   func()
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
	return m.launchAs(program, 100+m.started)
}

func (m *team) launchAs(program string, number byte) *process {
	p := &process{T: m.T, number: number}
	p.name = fmt.Sprintf("client %d (%s)", p.number, filepath.Base(program))
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	cmd := exec.CommandContext(ctx, program, m.address, fmt.Sprint(p.number))
	cmd.Stderr = m.Output()
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	require.NoError(m, cmd.Start())
	p.quit = sync.OnceFunc(func() {
		defer cancel()
		_ = in.Close()
		require.NoError(m, cmd.Wait())
	})
	m.Cleanup(p.quit)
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
	each(t, withRosters, hostedPeerSource, func(t *testing.T, released string) {
		current := currentPeer(t)
		mixed := func(t *testing.T) *team { return &team{host: newHost(t, ""), programs: [2]string{released, current}} }
		t.Run("as owner and member", func(t *testing.T) { mixed(t).run(released, current) })
		t.Run("as admin and member", func(t *testing.T) { mixed(t).run(current, released) })
	})
}

func TestReleaseAsHostOfGroup(t *testing.T) {
	Each(t, withRosters, func(t *testing.T, program string) {
		current := currentPeer(t)
		m := &team{host: newHost(t, program), programs: [2]string{current, current}}
		m.run(current, current)
	})
}

// changeDevice has a member move to another device with an empty storage, while the owner is online.
func (m *team) changeDevice(owner, first, second string) {
	m.owner = m.launch(owner)
	m.id = m.owner.do("create")
	m.owner.do("append", "one")
	phone := m.add(m.owner, first)[0]
	phone.await("read", "one")
	m.owner.do("remove", m.add(m.owner, owner)[0].number)
	m.owner.do("append", "two")
	phone.await("read", "one two")
	phone.quit()

	laptop := m.launchAs(second, phone.number)
	laptop.do("open", m.owner.number, m.id)
	laptop.await("read", "one two")
	laptop.do("append", "three")
	m.owner.await("read", "one two three")
}

func TestReleaseBesideASecondDevice(t *testing.T) {
	withLists := Commits[3:]
	each(t, withLists, hostedPeerSource, func(t *testing.T, released string) {
		current := currentPeer(t)
		for name, programs := range map[string][3]string{
			"as owner":         {released, current, current},
			"as first device":  {current, released, current},
			"as second device": {current, current, released},
		} {
			t.Run(name, func(t *testing.T) { (&team{host: newHost(t, "")}).changeDevice(programs[0], programs[1], programs[2]) })
		}
	})
	Each(t, withLists, func(t *testing.T, relay string) {
		current := currentPeer(t)
		(&team{host: newHost(t, relay)}).changeDevice(current, current, current)
	})
}
