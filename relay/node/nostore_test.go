package node

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestNodeWithoutAStoreServesOnlyItsDialer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := New(Config{Identity: testenv.Identity(t), Logger: quiet})
		require.NoError(t, err)
		defer n.Close()

		c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("brep"), Logger: quiet})
		require.NoError(t, err)
		require.NoError(t, c.Close())

		require.PanicsWithError(t, "node: "+errNoStore.Error(), func() { n.Handler() })
		l := pipe.Listen()
		require.ErrorIs(t, n.Serve(l, "brep"), errNoStore)
		_, err = l.Accept()
		require.Error(t, err, "Serve has closed the listener")
	})
}

func TestNewAsksForAStore(t *testing.T) {
	for name, c := range map[string]Config{
		"listeners": {Listeners: []Listener{{URL: "ws://127.0.0.1:0"}}},
		"mesh":      {Mesh: new(mesh.Config)},
	} {
		c.Identity, c.Logger = testenv.Identity(t), quiet
		_, err := New(c)
		require.ErrorIs(t, err, errNoStore, name)

		c.InMemory = true
		n, err := New(c)
		require.NoError(t, err, name)
		status, _ := probe(n.Handler(), "/readyz")
		require.NoError(t, n.Close())
		require.Equal(t, http.StatusOK, status, name)
	}
}

func TestNewRefusesHalfAStore(t *testing.T) {
	memory := inbox.NewMemory(nil)
	for _, c := range []struct {
		config Config
		want   string
	}{
		{Config{Store: testStore{inbox: durableInbox{memory}}}, "a durable inbox but no State"},
		{Config{Store: testStore{inbox: struct{ inbox.Store }{memory}}, Durable: true}, "a durable inbox but no State"},
		{Config{InMemory: true, Store: testStore{inbox: memory}}, "InMemory cannot be combined"},
		{Config{InMemory: true, Cluster: clustertest.New().Node()}, "InMemory cannot be combined"},
	} {
		c.config.Identity = testenv.Identity(t)
		_, err := New(c.config)
		require.ErrorContains(t, err, c.want)
	}
}
