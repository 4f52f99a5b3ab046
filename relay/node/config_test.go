package node

import (
	"crypto/tls"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport/udp"
)

func TestBadConfig(t *testing.T) {
	_, err := New(Config{})
	assert.ErrorContains(t, err, "node: Config.Identity is required")

	id := testenv.Identity(t)
	limits := func(dialect string, l relay.DialectLimits) relay.Limits {
		return relay.Limits{Dialects: map[string]relay.DialectLimits{dialect: l}}
	}
	for want, c := range map[string]Config{
		"Store has no inbox":                    {Store: testStore{}},
		"inbox does not survive a crash":        {Durable: true},
		"Strict requires Config.Contacts":       {Mailbox: mailbox.Options{Strict: true}},
		"ForgetV2 cannot be combined":           {ForgetV2: []crypto.PublicKey{{}}, Brep: brep.Dialect{RequireV2: true}},
		"ProxyProtocol requires":                {ProxyProtocol: true},
		"DrainTimeout must not be negative":     {DrainTimeout: -1},
		"invalid Config.Advertise":              {Advertise: "https://relay.example"},
		"Origins[1] must be":                    {Origins: []string{"https://example.org", "example.org"}},
		"Origins[0] must be":                    {Origins: []string{"https://*.example.org"}},
		"do not set Config.Brep.Durable":        {Brep: brep.Dialect{Durable: true}},
		"follows from Config.SealedOnly":        {Mesh: &mesh.Config{SealedOnly: true}},
		"do not set Config.JSON.Identity":       {JSON: jsonmsg.Dialect{Identity: id}},
		"follows from Config.JSON.Datagram":     {UDP: udp.Options{MaxDatagram: 1}},
		"ByteBurst is 1":                        {Limits: limits("json", relay.DialectLimits{ByteRate: 1, ByteBurst: 1})},
		"invalid Config.Mesh.Peers[0]":          {Mesh: &mesh.Config{Peers: []mesh.Peer{{Address: "127.0.0.1"}}}},
		"set Config.Mesh.PrivateAddresses":      {Mesh: &mesh.Config{Peers: []mesh.Peer{{Address: "ws://127.0.0.1:1"}}}},
		"cannot be combined with an open mesh":  {Access: new(access.Authenticator), Mesh: &mesh.Config{Admission: mesh.Open{}}},
		"Listeners[0]: the URL must have":       {Listeners: []Listener{{URL: "ws://127.0.0.1:0/path"}}},
		"Listeners[1]: the URL must have":       {Listeners: []Listener{{URL: "ws://127.0.0.1:0"}, {URL: "127.0.0.1:0"}}},
		`tcp:// speaks brep, json, not "blind"`: {Listeners: []Listener{{URL: "tcp://127.0.0.1:0", Dialect: "blind"}}},
		"wss:// requires TLS":                   {Listeners: []Listener{{URL: "wss://127.0.0.1:0", TLS: &tls.Config{}}}},
		"ws:// is not encrypted":                {Listeners: []Listener{{URL: "ws://127.0.0.1:0", TLS: &tls.Config{}}}},
	} {
		c.Identity, c.InMemory = id, c.Store == nil
		_, err := New(c)
		assert.ErrorContains(t, err, want)
	}
}

// Inboxes that do not report their durability, and that report it as true.
type (
	silentInbox  struct{ inbox.Store }
	durableInbox struct{ inbox.Store }
)

func (durableInbox) Durable() bool { return true }

func TestDurableFollowsStore(t *testing.T) {
	memory := inbox.NewMemory(nil)
	for _, c := range []struct {
		inbox          inbox.Store
		declared, want bool
	}{
		{memory, false, false},
		{durableInbox{memory}, false, true},
		{silentInbox{memory}, false, false},
		{silentInbox{memory}, true, true},
	} {
		store := testStore{c.inbox, inbox.NewMemoryState(nil)}
		config := Config{Identity: testenv.Identity(t), Store: store, Durable: c.declared, Mesh: &mesh.Config{}}
		require.NoError(t, config.check())
		config.derive(nil)
		assert.Equal(t, c.want, config.Brep.Durable, "%T", c.inbox)
		assert.Equal(t, c.want, config.Mesh.Durable, "%T", c.inbox)
	}
}

func TestSettingsReachEveryPart(t *testing.T) {
	id, options := testenv.Identity(t), new(mesh.Config)
	clients := relay.DialectLimits{InboxMessages: 2, InboxTTL: time.Hour, MessageBytes: 9 << 20, MessageRate: 1}
	limits := map[string]relay.DialectLimits{"brep": clients}
	c := Config{Identity: id, SealedOnly: true, Advertise: "wss://relay.example/x/", JSON: jsonmsg.Dialect{DatagramBytes: 500},
		Mesh: options, Limits: relay.Limits{Dialects: limits}}.withDefaults()
	c.derive(nil)

	assert.True(t, c.Brep.SealedOnly && c.Mesh.SealedOnly)
	assert.True(t, c.Brep.Identity == id && c.JSON.Identity == id && c.Mesh.Identity == id && *c.Mailbox.Relay == id.Public())
	assert.Equal(t, []string{c.Advertise, c.Advertise}, []string{c.Brep.Advertise, c.Mesh.Advertise})
	assert.Equal(t, relay.DialectLimits{MessageBytes: 9<<20 + frame.EntryOverhead}, c.Limits.Dialects["mesh"])
	assert.Equal(t, 500, c.UDP.MaxDatagram)
	assert.Zero(t, c.Brep.PingInterval, "a WebSocket has pings of its own")
	assert.Equal(t, 30*time.Second, withPings(c.Brep).PingInterval)

	assert.Zero(t, *options, "the caller's values are not modified")
	assert.Len(t, limits, 1)
}

func TestMisspelledDialectIsLogged(t *testing.T) {
	var log strings.Builder
	n, err := New(Config{
		Identity: testenv.Identity(t), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Limits: relay.Limits{Dialects: map[string]relay.DialectLimits{"berp": {}, "brep": {}}},
	})
	require.NoError(t, err)
	require.NoError(t, n.Close())
	assert.Contains(t, log.String(), "name=berp")
	assert.NotContains(t, log.String(), "name=brep")
}
