package clustered

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) { testenv.Main(pgtest.Main(m)) }

const timeout = 30 * time.Second

var quiet = slog.New(slog.DiscardHandler)

// A rig starts the nodes of one cluster.
type rig struct {
	*testing.T
	open    func() cluster.Cluster
	limits  relay.Limits
	dialect script
	wake    func(context.Context, relay.Address) error
}

// everywhere runs a scenario in memory and, with -long, on PostgreSQL.
func everywhere(t *testing.T, scenario func(*rig)) {
	t.Parallel()
	t.Run("memory", func(t *testing.T) { inMemory(t, scenario) })
	t.Run("postgres", func(t *testing.T) {
		testenv.Long(t)
		url, schema := pgtest.Shared(t).URL(), pgtest.Schema()
		scenario(&rig{T: t, open: func() cluster.Cluster {
			db, err := postgres.Open(t.Context(), url, &postgres.Options{Schema: schema, Logger: quiet})
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })
			return db
		}})
	})
}

func inMemory(t *testing.T, scenario func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		scenario(&rig{T: t, open: func() cluster.Cluster { return db.Node() }})
	})
}

func (r *rig) eventually(what string, condition func() bool) {
	r.Helper()
	for start := time.Now(); !condition(); time.Sleep(2 * time.Millisecond) {
		require.Less(r, time.Since(start), timeout, "waiting until %s", what)
	}
}

// A node is a server whose membership the test can end.
type node struct {
	*relay.Server
	rig     *rig
	backend cluster.Cluster

	mu     sync.Mutex
	member cluster.Member
	down   bool
}

type nodeCluster struct {
	cluster.Cluster
	node *node
}

func (c nodeCluster) Join(ctx context.Context) (m cluster.Member, err error) {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	if c.node.down {
		return nil, errors.New("the database is down")
	}
	if m, err = c.Cluster.Join(ctx); err == nil {
		c.node.member = m
	}
	return m, err
}

func (r *rig) node() *node {
	n := &node{rig: r, backend: r.open()}
	n.Server = &relay.Server{Cluster: nodeCluster{n.backend, n}, Limits: r.limits, Wake: r.wake, Logger: quiet}
	r.Cleanup(func() { _ = n.Close() })
	require.NoError(r, n.Ready())
	return n
}

func (r *rig) nodes() (a, b, c *node) { return r.node(), r.node(), r.node() }

// memory returns the fault controls of a node in memory.
func (n *node) memory() *clustertest.Node { return n.backend.(*clustertest.Node) }

// fail ends the membership behind the server's back, until recover is called.
func (n *node) fail() {
	n.mu.Lock()
	n.down = true
	member := n.member
	n.mu.Unlock()
	member.Leave()
	n.rig.eventually("the node notices", func() bool { return n.Ready() != nil })
}

func (n *node) recover() {
	n.mu.Lock()
	n.down = false
	n.mu.Unlock()
	n.rig.eventually("the node has joined", func() bool { return n.Ready() == nil })
}

func (n *node) stored(name string) int {
	count, _, err := n.Inbox.Count(n.rig.Context(), address(name))
	require.NoError(n.rig, err)
	return count
}

func address(name string) relay.Address { return relay.Address{Realm: relay.RealmNative, Name: name} }

func id(text string) (id relay.ID) {
	copy(id[:], text)
	return id
}

func message(to, text string) *relay.Message {
	return &relay.Message{To: address(to), ID: id(text), Data: []byte(text)}
}

// script is a dialect whose sessions run the functions that the test gives them. They report
// receipts and notices as text.
type script struct {
	limits relay.DialectLimits
	calls  chan func(*relay.Port)
}

func (script) Name() string                  { return "script" }
func (s script) Limits() relay.DialectLimits { return s.limits }

func (s script) NewSession(p *relay.Port) (relay.Session, error) { return &session{p, s.calls}, nil }

func (script) Render(buf []byte, _ uint8, m *relay.Message) (transport.Kind, []byte, error) {
	if m.Retained {
		buf = append(buf, "retained "...)
	}
	return transport.Text, append(buf, m.Data...), nil
}

type session struct {
	port  *relay.Port
	calls chan func(*relay.Port)
}

func (s *session) Receive(context.Context, transport.Kind, []byte) error {
	(<-s.calls)(s.port)
	return nil
}

func (s *session) Close(error)                    {}
func (s *session) Observes(m *relay.Message) bool { return !bytes.HasPrefix(m.Data, []byte("private")) }

func (s *session) say(format string, a ...any) {
	s.port.Reply(transport.Text, fmt.Appendf(nil, format, a...))
}

func idText(id relay.ID) []byte { return bytes.TrimRight(id[:], "\x00") }

func (s *session) Settled(r relay.Receipt) {
	s.say("%s: %s", idText(r.ID), []string{r.Outcome.Code.String(), "delivered", "queued"}[r.Outcome.Status])
}

func (s *session) Notify(n relay.Notice) {
	switch n.Kind {
	case relay.NoticeWaiting:
		s.say("waiting for %s", n.Name.Name)
	case relay.NoticeMatched:
		s.say("%s with %s", n.Name.Name, n.Peer.Name)
	case relay.NoticeStored:
		s.say("%s: stored", idText(n.ID))
	case relay.NoticeAcknowledged:
		s.say("%s: acknowledged with %s", idText(n.ID), n.Proof)
	case relay.NoticeExpired:
		s.say("%s: expired", idText(n.ID))
	case relay.NoticeDropped:
		s.say("%s: dropped, %s", idText(n.ID), n.Code)
	case relay.NoticeOnline:
		s.say("%s online", n.Peer.Name)
	case relay.NoticeOffline:
		s.say("%s offline", n.Peer.Name)
	case relay.NoticeRoster:
		s.say("roster %d +%s -%s", n.Roster.Members, names(n.Roster.Joined), names(n.Roster.Left))
	}
}

func names(addresses []relay.Address) string {
	var all []string
	for _, a := range addresses {
		all = append(all, a.Name)
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// A peer is the far end of a script session.
type peer struct {
	t     *testing.T
	conn  transport.Conn
	calls chan func(*relay.Port)
}

func (n *node) dial() *peer {
	d := n.rig.dialect
	d.calls = make(chan func(*relay.Port), 1)
	return &peer{n.rig.T, n.Dial(d), d.calls}
}

// login connects a session that does not acknowledge.
func (n *node) login(name string) *peer { return n.loginWith(name, relay.Claim{}) }

func (n *node) loginWith(name string, c relay.Claim) *peer {
	n.rig.Helper()
	p := n.dial()
	require.NoError(n.rig, p.claim(name, c))
	return p
}

// start has the session call f, and returns a channel that is closed when it has.
func (p *peer) start(f func(*relay.Port)) <-chan struct{} {
	done := make(chan struct{})
	p.calls <- func(port *relay.Port) {
		defer close(done)
		f(port)
	}
	for n := 0; n == 0; {
		var err error
		if n, err = p.conn.Write(transport.Text, [][]byte{{'!'}}); err != nil {
			p.t.Errorf("the connection has ended: %v", err)
			close(done)
			break
		}
	}
	return done
}

func (p *peer) do(f func(*relay.Port)) { <-p.start(f) }

func (p *peer) try(f func(*relay.Port) error) (err error) {
	p.do(func(port *relay.Port) { err = f(port) })
	return err
}

func (p *peer) must(f func(*relay.Port) error) {
	p.t.Helper()
	require.NoError(p.t, p.try(f))
}

func (p *peer) claim(name string, c relay.Claim) error {
	c.Address = address(name)
	return p.try(func(port *relay.Port) error { return port.Claim(c) })
}

func (p *peer) sendMessage(m *relay.Message) (o relay.Outcome) {
	p.do(func(port *relay.Port) { o = port.Send(m) })
	return o
}

func (p *peer) send(to, text string) relay.Outcome { return p.sendMessage(message(to, text)) }

func (p *peer) sendEphemeral(to, text string) relay.Outcome {
	m := message(to, text)
	m.Ephemeral = true
	return p.sendMessage(m)
}

func (p *peer) read() (string, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(timeout))
	_, data, err := p.conn.Read()
	return string(data), err
}

func (p *peer) next() string {
	p.t.Helper()
	text, err := p.read()
	require.NoError(p.t, err)
	return text
}

func (p *peer) expect(want ...string) {
	p.t.Helper()
	for _, text := range want {
		require.Equal(p.t, text, p.next())
	}
}

// expectClose checks that the connection ends with a close code, and that nothing comes before.
func (p *peer) expectClose(code uint16) {
	p.t.Helper()
	text, err := p.read()
	var closed *transport.CloseError
	require.ErrorAs(p.t, err, &closed, "got %q", text)
	require.Equal(p.t, code, closed.Code)
}

func (p *peer) close() { _ = p.conn.Close(transport.CloseNormal, "") }

func codeOf(err error) relay.Code { return relay.AsRefusal(err).Code }
