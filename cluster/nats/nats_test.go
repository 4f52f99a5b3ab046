package nats

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/natstest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

var identity = testenv.NumberedIdentity(1)

func wrap(t *testing.T, db *clustertest.Database, url string) *Cluster {
	t.Helper()
	c, err := Wrap(db.Node(), url, identity, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func join(t *testing.T, c *Cluster) *member {
	t.Helper()
	m, err := c.Join(t.Context())
	require.NoError(t, err)
	t.Cleanup(m.Leave)
	return m.(*member)
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, 30*time.Second, 5*time.Millisecond)
}

func linked(from, to *member) bool {
	l := from.link(to.ID())
	return l != nil && l.working.holds() && from.c.Stats().Connected
}

// pair returns two members of a new cluster that hear each other.
func pair(t *testing.T, urlA, urlB string) (a, b *member) {
	t.Helper()
	db := clustertest.New()
	a, b = join(t, wrap(t, db, urlA)), join(t, wrap(t, db, urlB))
	eventually(t, func() bool { return linked(a, b) && linked(b, a) })
	return a, b
}

// transfer sends a payload, checks that it is the next to arrive, and reports whether it used NATS.
func transfer(t *testing.T, from *member, to cluster.Member, payload []byte) bool {
	t.Helper()
	before := from.c.Stats()
	require.NoError(t, from.Send(to.ID(), payload))
	defer time.AfterFunc(30*time.Second, to.Leave).Stop()
	e, err := to.Receive()
	require.NoError(t, err)
	require.Equal(t, cluster.Event{From: from.ID(), Payload: payload}, e)
	after := from.c.Stats()
	require.Equal(t, before.SentNATS+before.SentBus+1, after.SentNATS+after.SentBus)
	return after.SentNATS > before.SentNATS
}

// transferNATS repeats a transfer until it uses NATS, since a busy machine can delay heartbeats.
func transferNATS(t *testing.T, from, to *member, payload []byte) {
	t.Helper()
	for range 5 {
		eventually(t, func() bool { return linked(from, to) })
		if transfer(t, from, to, payload) {
			return
		}
	}
	t.Fatal("the payload did not use NATS")
}

func TestConformance(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	clustertest.Run(t, func(t *testing.T) clustertest.Backend {
		db := clustertest.New()
		return clustertest.Backend{
			Node: func() cluster.Cluster {
				if t.Name() == "TestConformance/send" {
					return linkedCluster{wrap(t, db, server.URL), t}
				}
				return wrap(t, db, server.URL)
			},
			Break: func(c cluster.Cluster, _ cluster.NodeID) {
				node := c.(*Cluster).inner.(*clustertest.Node)
				node.Disconnect()
				node.Reconnect()
			},
		}
	})
}

// The Join of a linkedCluster waits until the other nodes send to it over NATS.
type linkedCluster struct {
	*Cluster
	t *testing.T
}

func (c linkedCluster) Join(context.Context) (cluster.Member, error) {
	m := join(c.t, c.Cluster)
	for _, l := range *m.links.Load() {
		eventually(c.t, l.working.holds)
		for range 2 {
			at := l.working.at.Load()
			eventually(c.t, func() bool { return l.working.at.Load() != at })
		}
	}
	return m, nil
}

func TestChoiceOfPath(t *testing.T) {
	t.Parallel()
	const limit = 300_000
	server := natstest.Start(t, fmt.Sprint("max_payload: ", limit))
	db := clustertest.New()
	a, b := join(t, wrap(t, db, server.URL)), join(t, wrap(t, db, server.URL))
	transferNATS(t, a, b, []byte("small"))
	transferNATS(t, b, a, make([]byte, limit-overhead))
	assert.False(t, transfer(t, a, b, make([]byte, limit-overhead+1)))
	assert.Equal(t, Stats{Connected: true, SentNATS: 1, SentBus: a.c.Stats().SentBus, Received: 1}, a.c.Stats())
	assert.True(t, inbox.IsDurable(a.c.Inbox(), false))

	plain, err := db.Node().Join(t.Context())
	require.NoError(t, err)
	defer plain.Leave()
	assert.False(t, transfer(t, a, plain, []byte("to a node without NATS")))

	b.Leave()
	_, err = a.Receive()
	require.NoError(t, err)
	eventually(t, func() bool { return a.link(b.ID()) == nil })
	assert.ErrorIs(t, b.Send(a.ID(), []byte("x")), cluster.ErrUnavailable)
}

func TestOutage(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := natstest.Start(t)
	a, b := pair(t, server.URL, server.URL)
	server.Stop()
	eventually(t, func() bool { return !a.c.Stats().Connected && !b.c.Stats().Connected })
	assert.False(t, transfer(t, a, b, []byte("by bus")))

	b.Leave()
	b = join(t, b.c)
	assert.False(t, transfer(t, a, b, []byte("to a node that joined during the outage")))
	server.Restart()
	transferNATS(t, a, b, []byte("by NATS again"))
}

// nats.go closes a connection permanently after some errors of the server, as when an operator has lowered max_payload.
// The test uses a subject that is too long, because that error can be repeated: a client that meets the broken socket
// before it reads the error merely reconnects.
func TestConnectionThatIsClosedForGood(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := natstest.Start(t)
	a, b := pair(t, server.URL, server.URL)
	for range 2 {
		old := a.c.conn.Load()
		eventually(t, func() bool {
			_ = old.Publish(subjectPrefix+strings.Repeat("x", 10_000), nil)
			return old.IsClosed()
		})
		// Payloads can be lost until b has noticed the failure, or has heard the new connection.
		recovered := time.Now().Add(heartbeatTimeout)
		eventually(t, func() bool {
			at := b.link(a.ID()).working.at.Load()
			return at != nil && at.After(recovered)
		})
		transferNATS(t, a, b, []byte("from the new connection"))
		transferNATS(t, b, a, []byte("to the new connection"))
	}
}

func TestStartDuringOutage(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server, db := natstest.Start(t), clustertest.New()
	server.Stop()
	a, b := join(t, wrap(t, db, server.URL)), join(t, wrap(t, db, server.URL))
	assert.False(t, a.c.Stats().Connected)
	assert.False(t, transfer(t, a, b, []byte("by bus")))
	server.Restart()
	transferNATS(t, a, b, []byte("by NATS"))
	eventually(t, func() bool { return a.c.Stats().Connected })
}

// In the server's place is one that is frozen, or a proxy that cannot reach it.
func TestStartWithoutAnswer(t *testing.T) {
	t.Parallel()
	const info = "INFO {\"max_payload\":1048576}\r\n"
	for name, fault := range map[string]struct {
		reply string
		stall bool
	}{
		"closes":                     {},
		"stalls":                     {stall: true},
		"closes after its greeting":  {reply: info},
		"stalls after the handshake": {reply: info + "PONG\r\n", stall: true},
		"is full":                    {reply: info + "-ERR 'maximum connections exceeded'\r\n", stall: true},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.HasPrefix(name, "stalls") {
				testenv.Long(t) // it waits for a timeout
			}
			t.Parallel()
			server, db := natstest.Start(t), clustertest.New()
			server.Stop()
			l, err := net.Listen("tcp", server.Addr)
			require.NoError(t, err)
			broken, repair := context.WithCancel(t.Context())
			defer repair()
			go func() {
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					if _, _ = io.WriteString(conn, fault.reply); fault.stall {
						context.AfterFunc(broken, func() { _ = conn.Close() })
					} else {
						_ = conn.Close()
					}
				}
			}()
			defer l.Close()
			a := join(t, wrap(t, db, server.URL))

			require.NoError(t, l.Close())
			repair()
			server.Restart()
			transferNATS(t, a, join(t, wrap(t, db, server.URL)), []byte("by NATS"))
		})
	}
}

func TestOutageOfRecipientOnly(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := natstest.Start(t)
	a, b := pair(t, server.URL, server.URL)
	require.NoError(t, b.c.Close())
	eventually(t, func() bool { return !linked(a, b) })
	assert.False(t, transfer(t, a, b, []byte("by bus")))
	assert.True(t, a.c.Stats().Connected)

	b.Leave()
	assert.False(t, transfer(t, a, join(t, b.c), []byte("to a node that joined after Close")))
}

func TestOtherUsers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := natstest.Start(t)
	a, b := pair(t, server.URL, server.URL)
	otherA, otherB := pair(t, server.URL, server.URL) // the same identity and node ids
	require.Equal(t, b.ID(), otherB.ID())
	require.NotEqual(t, b.secret.subject(), otherB.secret.subject())

	conn, err := nats.Connect(server.URL)
	require.NoError(t, err)
	defer conn.Close()
	sub, err := conn.SubscribeSync(b.secret.subject())
	require.NoError(t, err)
	require.NoError(t, conn.Flush())
	transferNATS(t, a, b, []byte("an address"))
	var recorded []byte
	for len(recorded) <= overhead {
		msg, err := sub.NextMsg(30 * time.Second)
		require.NoError(t, err)
		recorded = msg.Data
	}
	assert.NotContains(t, string(recorded), "address")

	newer := bytes.Clone(recorded)
	newer[headerSize-8]++
	for _, message := range [][]byte{recorded, newer, []byte("junk")} {
		require.NoError(t, conn.Publish(b.secret.subject(), message))
	}
	require.NoError(t, conn.Publish(otherB.secret.subject(), recorded))
	eventually(t, func() bool { return b.c.Stats().Rejected == 3 && otherB.c.Stats().Rejected == 1 })
	transferNATS(t, a, b, []byte("next"))
	transferNATS(t, otherA, otherB, []byte("next"))
}

func TestSecretNeedsTheIdentity(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	db := clustertest.New()
	a := join(t, wrap(t, db, server.URL))
	rows, err := a.Rows(directory)
	require.NoError(t, err)
	assert.NotContains(t, string(rows[0].Value), string(a.secret[:]))

	stranger := testenv.Identity(t)
	c, err := Wrap(db.Node(), server.URL, stranger, nil)
	require.NoError(t, err)
	defer func() { _ = c.Close() }()
	assert.Nil(t, join(t, c).link(a.ID()))
	assert.NotNil(t, join(t, wrap(t, db, server.URL)).link(a.ID()))
}

func TestQueueIsBounded(t *testing.T) {
	for size, want := range map[int]int{1: maxQueued, 1 << 20: maxQueuedBytes >> 20} {
		out, in := linkPair(t)
		m := &member{c: new(Cluster), queue: make(chan cluster.Event, maxQueued), ctx: t.Context()}
		m.links.Store(&map[cluster.NodeID]*link{out.self: in})
		payload := make([]byte, size)
		for range want + 2 {
			m.onMessage(seal(t, out, payload))
		}
		assert.Equal(t, Stats{Received: uint64(want), Dropped: 2}, m.c.Stats())
		_, err := m.Receive()
		require.NoError(t, err)
		m.onMessage(seal(t, out, payload))
		assert.Equal(t, Stats{Received: uint64(want + 1), Dropped: 2}, m.c.Stats())
	}
}

func TestErrorsAtStart(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, `authorization { users: [
		{user: relay, password: "right-s3cret"},
		{user: limited, password: "right-s3cret", permissions: {publish: "other.>"}},
	]}`)
	for url, want := range map[string]string{
		"":                                           "must have the form",
		"s3cret@" + server.Addr:                      "must have the form",
		"http://relay:s3cret@" + server.Addr:         "must have the form",
		"nats://relay:s3cret%zz@" + server.Addr:      "percent-encoded",
		"nats://relay:s3cret/x@" + server.Addr:       "percent-encoded",
		"nats://relay:1,s3cret@" + server.Addr:       "percent-encoded",
		"nats://relay:s3cret@" + server.Addr:         "Authorization Violation",
		"nats://s3cret@" + server.Addr:               "Authorization Violation",
		"tls://relay:right-s3cret@" + server.Addr:    "secure connection not available",
		"nats://limited:right-s3cret@" + server.Addr: "must be allowed to publish",
	} {
		_, err := Wrap(clustertest.New().Node(), url, identity, nil)
		if assert.ErrorContains(t, err, want, url) {
			assert.NotContains(t, err.Error(), "s3cret")
		}
	}
	wrap(t, clustertest.New(), "nats://relay:right-s3cret@"+server.Addr)
}
