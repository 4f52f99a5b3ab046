package node

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/internal/stun"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

const bindingRequest = "\x00\x01\x00\x00\x21\x12\xa4\x42twelve bytes"

var withSTUN = []Listener{{URL: "stun://127.0.0.1:0"}, {URL: "ws://127.0.0.1:0"}}

// dialSTUN connects to the first listener of n.
func dialSTUN(t *testing.T, n *Node) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(n.URLs()[0], "stun://"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(stunLifetime/2)))
	return conn
}

func assertAnswers(t *testing.T, conn net.Conn) {
	t.Helper()
	seen, err := stun.Query(conn)
	require.NoError(t, err)
	assert.Equal(t, conn.LocalAddr().String(), seen.String())
}

// assertClosed checks that the relay closes conn early, without sending anything more.
func assertClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	rest, err := io.ReadAll(conn)
	assert.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	assert.Empty(t, rest)
}

func TestSTUNIsAnnounced(t *testing.T) {
	n := start(t, Config{Listeners: withSTUN[:1]})
	conn := dialSTUN(t, n)
	assertAnswers(t, conn)
	for n, want := range map[*Node]int{n: conn.RemoteAddr().(*net.TCPAddr).Port, start(t, Config{}): 0} {
		got, err := login(t, wsURL(mount(t, "/", n.Handler())), testenv.Identity(t)).Capabilities(testContext(t))
		require.NoError(t, err)
		assert.Equal(t, want, got.STUNPort)
		assert.Equal(t, []string{"ws"}, got.Transports)
	}
	require.NoError(t, n.Shutdown(testContext(t)))
	assertClosed(t, conn)
}

func TestSTUNBoundsMessages(t *testing.T) {
	n := start(t, Config{Listeners: withSTUN})
	conn := dialSTUN(t, n)
	for range stunMessages {
		assertAnswers(t, conn)
	}
	assertClosed(t, conn)

	for _, bad := range []string{
		"GET / HTTP/1.1\r\nHost: relay\r\n\r\n",
		"\x00\x01\x02\x14" + bindingRequest[4:], // the header of 552 bytes
		"\x00\x03" + bindingRequest[2:],         // another method
	} {
		conn := dialSTUN(t, n)
		_, err := io.WriteString(conn, bad+bindingRequest)
		require.NoError(t, err)
		assertClosed(t, conn)
	}
}

func TestSTUNFramingWaitsForWholeMessage(t *testing.T) {
	message := "\x00\x01\x00\x04" + bindingRequest[4:] + "\x80\x22\x00\x00"
	stream := []byte(message + bindingRequest)
	for i := 1; i <= len(stream); i++ {
		want := len(message)
		if i < want {
			want = 0
		}
		skip, n, err := stunFraming{}.Next(stream[:i], stun.MaxMessageSize)
		require.NoError(t, err)
		assert.Equal(t, []int{0, want}, []int{skip, n})
	}
}

type fromAddress struct{ transport.Conn }

func (fromAddress) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestSTUNLifetime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, Config{OnLimit: func(_, limit string) { t.Errorf("the limit %s was reported", limit) }})
		client, server := pipe.New()
		n.Server().Speak(stunDialect{}).HandleConn(fromAddress{server})
		began := time.Now()
		time.Sleep(9 * time.Second)
		_, err := client.Write(transport.Binary, [][]byte{[]byte(bindingRequest)})
		require.NoError(t, err)
		_, _, err = client.Read()
		require.NoError(t, err)
		_, _, err = client.Read()
		assert.Error(t, err)
		assert.Equal(t, 10*time.Second, time.Since(began))
	})
}

func TestSTUNLeavesRoomForLogins(t *testing.T) {
	for limit, limits := range map[string]relay.DialectLimits{"SourceConnections": {SourceConnections: 1}, "ConnectRate": {ConnectRate: 0.01}} {
		hits := make(chan string, 9)
		n := start(t, Config{
			Listeners: withSTUN, OnLimit: func(dialect, limit string) { hits <- dialect + " " + limit },
			Limits: relay.Limits{Unready: 1, Dialects: map[string]relay.DialectLimits{"brep": limits}},
		})
		assertAnswers(t, dialSTUN(t, n))
		assertClosed(t, dialSTUN(t, n))
		_, err := login(t, n.URLs()[1], testenv.Identity(t)).Capabilities(testContext(t))
		require.NoError(t, err)
		require.Len(t, hits, 1)
		assert.Equal(t, "stun "+limit, <-hits)
	}
}

func TestSTUNRefusesBannedSource(t *testing.T) {
	n := start(t, Config{Listeners: withSTUN})
	_, err := n.Server().Ban(testContext(t), relay.Ban{Source: netip.MustParsePrefix("127.0.0.0/8")})
	require.NoError(t, err)
	assertClosed(t, dialSTUN(t, n))
}

type admitNobody struct{}

func (admitNobody) Authenticate(context.Context, relay.Credentials) (relay.Permit, error) {
	return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied}
}

func TestSTUNNeedsNoTokenOrProxyHeader(t *testing.T) {
	n := start(t, Config{
		Listeners: withSTUN, Access: admitNobody{},
		ProxyProtocol: true, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	})
	conn := dialSTUN(t, n)
	assertAnswers(t, conn)
	require.NoError(t, n.Reload())
	assertAnswers(t, conn)
}

func TestSTUNInCluster(t *testing.T) {
	n := start(t, Config{Listeners: withSTUN, Cluster: clustertest.New().Node()})
	conn := dialSTUN(t, n)
	assertAnswers(t, conn)
	require.NoError(t, n.Shutdown(testContext(t)))
	assertClosed(t, conn)
}

func TestSTUNConfigErrors(t *testing.T) {
	for want, c := range map[string]Config{
		"only one stun listener":          {Listeners: []Listener{withSTUN[0], withSTUN[0]}},
		`stun:// speaks stun, not "brep"`: {Listeners: []Listener{{URL: "stun://127.0.0.1:0", Dialect: "brep"}}},
		"do not set Config.Brep.STUNPort": {Brep: brep.Dialect{STUNPort: 3478}},
	} {
		c.Identity, c.InMemory = testenv.Identity(t), true
		_, err := New(c)
		assert.ErrorContains(t, err, want)
	}
}
