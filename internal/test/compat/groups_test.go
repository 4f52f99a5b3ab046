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
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/tcp"
)

//go:embed testdata/peer/main.go
var peerSource string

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
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	server := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	go func() {
		_ = server.Serve(tcp.NewListener(l, brep.Framing{}, nil), brep.Dialect{Identity: relayID, Logs: true})
	}()
	t.Cleanup(func() { _ = server.Close() })

	cmd := exec.CommandContext(ctx, program, l.Addr().String(), fmt.Sprint(releasedPeer))
	cmd.Stderr = t.Output()
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close()
		require.NoError(t, cmd.Wait())
	})
	m := &meeting{t, ctx, l.Addr().String(), in, bufio.NewScanner(out)}
	require.True(t, m.out.Scan(), "the released client did not log in")
	return m
}

// do gives the released client a command, and returns its answer.
func (m *meeting) do(words ...any) string {
	must(fmt.Fprintln(m.in, words...))
	require.True(m, m.out.Scan(), "no answer to %v", words)
	return m.out.Text()
}

func (m *meeting) client(n byte) *client.Client {
	c := must(client.New(m.ctx, &client.Config{
		Identity: identity(n), Dial: tcp.Dialer(m.address, brep.Framing{}, nil), Logger: slog.New(slog.DiscardHandler),
		Groups: func(crypto.PublicKey, crypto.GroupID) bool { return true },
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
	sub := must(c.Subscribe(m.ctx, "to/new", g.Reading(client.NamesBlinded)))
	defer sub.Close()
	must(c.Publish(m.ctx, "to/old", []byte("ping"), g.Writing(client.NamesBlinded)))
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
		require.NoError(t, admins.Add(m.ctx, old))
		m.talk(admin, admins)
		require.Equal(t, "0 letters, 0 dropped", m.do("stats"))
	})
}

func TestReleaseAsOwner(t *testing.T) {
	each(t, Commits, peerSource, func(t *testing.T, program string) {
		m := newMeeting(t, program)
		member, leaver := m.client(1), m.client(2)
		owner, id := identity(releasedPeer).Public(), crypto.GroupID(must(hex.DecodeString(m.do("create"))))
		m.do("add", 1)
		m.do("add", 2)
		g := leaver.Group(owner, id)
		m.talk(leaver, g)
		require.NoError(t, g.Leave(m.ctx))
		m.do("remove", 2)
		g = member.Group(owner, id)
		m.talk(member, g)
		require.Empty(t, g.Members())
		require.Equal(t, "0 letters, 0 dropped", m.do("stats"))
	})
}
