package admin_test

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A testRelay is a server with its Admin. It ends with the test.
type testRelay struct {
	*admin.Admin
	t   *testing.T
	srv *relay.Server
	id  *crypto.Identity
}

func start(t *testing.T, srv *relay.Server) *testRelay {
	srv.Logger = slog.New(slog.DiscardHandler)
	t.Cleanup(func() { _ = srv.Close() })
	return &testRelay{admin.New(admin.Config{Server: srv}), t, srv, testenv.Identity(t)}
}

// singleAndCluster runs a test in a bubble with two names for one relay, and with two nodes of a cluster.
func singleAndCluster(t *testing.T, test func(t *testing.T, a, b *testRelay)) {
	t.Run("single", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := start(t, &relay.Server{Inbox: inbox.NewMemory(nil)})
			test(t, r, r)
		})
	})
	t.Run("cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			test(t, start(t, &relay.Server{Cluster: db.Node()}), start(t, &relay.Server{Cluster: db.Node()}))
		})
	})
}

func name(s string) admin.Target {
	return admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: s}}
}

func key(id *crypto.Identity) admin.Target {
	return admin.Target{Address: relay.KeyAddress(id.Public())}
}

func network(s string) admin.Target { return admin.Target{Network: netip.MustParsePrefix(s)} }

// A remoteConn is a pipe that appears to come from an IP address.
type remoteConn struct {
	transport.Conn
	remote net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.remote }

func (r *testRelay) dial(d relay.Dialect, ip string) transport.Conn {
	client, server := pipe.New()
	r.srv.Speak(d).HandleConn(remoteConn{server, &net.TCPAddr{IP: net.ParseIP(ip), Port: 1234}})
	return client
}

// register logs in with the json dialect.
func (r *testRelay) register(ip string, o jsonmsg.ClientOptions) error {
	c, err := jsonmsg.Connect(r.t.Context(), func(context.Context) (transport.Conn, error) {
		return r.dial(jsonmsg.Dialect{Identity: r.id}, ip), nil
	}, &o)
	if err == nil {
		r.t.Cleanup(func() { _ = c.Close() })
	}
	return err
}

func (r *testRelay) registerName(name, ip string) error {
	return r.register(ip, jsonmsg.ClientOptions{Address: name})
}

// login logs in with brep.
func (r *testRelay) login(id *crypto.Identity, secondary bool) error {
	conn := r.dial(brep.Dialect{Identity: r.id}, "198.51.100.1")
	c, err := brepclient.Connect(r.t.Context(), conn, &brepclient.ClientOptions{Identity: id, Expect: new(r.id.Public()), Secondary: secondary})
	if err == nil {
		r.t.Cleanup(func() { _ = c.Close() })
	}
	return err
}

func (r *testRelay) sessions(q admin.SessionQuery) admin.SessionList {
	r.t.Helper()
	synctest.Wait()
	list, err := r.Sessions(r.t.Context(), q)
	require.NoError(r.t, err)
	return list
}

// ban bans for ever, and returns the number of sessions that have ended.
func (r *testRelay) ban(who admin.Target) int {
	r.t.Helper()
	result, err := r.Ban(r.t.Context(), who, 0)
	require.NoError(r.t, err)
	require.Empty(r.t, result.Kicked.Silent)
	return result.Kicked.Sessions
}

func (r *testRelay) store(to relay.Address, data string) {
	r.t.Helper()
	outcome, err := r.srv.Deliver(r.t.Context(), jsonmsg.Dialect{}, &relay.Message{To: to, From: name("sender").Address, Data: []byte(data)})
	require.NoError(r.t, err)
	require.Equal(r.t, relay.Stored, outcome.Status)
}
