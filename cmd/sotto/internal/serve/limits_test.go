package serve

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

// TestEveryLimitHasAName sets all and looks for a field that is still zero. What
// a dialect does not use needs no name.
func TestEveryLimitHasAName(t *testing.T) {
	l := newLimits()
	for _, entry := range limitTable() {
		value := "40"
		switch entry.at(l).(type) {
		case *time.Duration:
			value = "40s"
		case *bool:
			value = "true"
		}
		require.NoError(t, l.set(entry.name, value), entry.name)
	}
	unnamed := func(of any, but ...string) {
		v := reflect.ValueOf(of)
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			assert.Equal(t, slices.Contains(but, name), v.Field(i).IsZero(), "%T.%s", of, name)
		}
	}
	unnamed(l.Relay, "Unmetered", "Dialects")
	unnamed(*l.dialects["brep"], "MessageBytes", "Aliases", "AliasChain", "TopicBytes", "TopicLevels", "SenderTotal", "OutboxMessages", "OutboxBytes")
	unnamed(*l.dialects["json"], "ShortFilters", "Watches", "PublicationRate", "PublicationBurst", "PublicationRecipients", "UnreadyBytes", "Aliases", "AliasChain", "SenderTotal", "OutboxMessages", "OutboxBytes", "ControlBytes")
	unnamed(*l.dialects["blind"], "ShortFilters", "Watches", "PublicationRate", "PublicationBurst", "PublicationRecipients", "InboxSenderBytes",
		"MessageBytes", "UnreadyBytes", "ReadyTimeout", "GroupMembers", "Subscriptions", "Matches", "TopicBytes", "TopicLevels",
		"InboxMessages", "InboxBytes", "InboxPerSender", "SenderTotal", "InboxTTL", "DropOldest", "ControlBytes")
}

func TestParseLimits(t *testing.T) {
	l, err := ParseLimits("on", []string{"brep-payload-bytes=1000", "brep-inbox-ttl=1h", "write-timeout=2s", "brep-byte-burst=1120", "brep-rate=0.5"})
	require.NoError(t, err)
	assert.Equal(t, relay.DialectLimits{
		MessageBytes: 1120, InboxTTL: time.Hour, ByteBurst: 1120, MessageRate: 0.5,
	}, l.Relay.Dialects["brep"])
	l.Relay.Dialects = nil
	assert.Equal(t, relay.Limits{WriteTimeout: 2 * time.Second}, l.Relay)

	l, err = ParseLimits("on", []string{"blind-frame-bytes=1000", "json-datagram-bytes=500"})
	require.NoError(t, err)
	assert.Equal(t, 1001, l.Relay.Dialects["blind"].MessageBytes)
	assert.Equal(t, 500, l.json.DatagramBytes)

	l, err = ParseLimits("off", []string{"brep-rate=7"})
	require.NoError(t, err)
	assert.True(t, l.Relay.Unmetered)
	assert.Equal(t, 1_000_000, l.datagram.SourceRate)
	assert.Equal(t, relay.DialectLimits{MessageRate: 7}, l.Relay.Dialects["brep"])

	_, err = ParseLimits("off", []string{"brep-payload-bytes=100000000"})
	require.NoError(t, err, "no rate, no burst")
}

// TestOutboxLimits has somebody not read: what exceeds the outbox is stored.
func TestOutboxLimits(t *testing.T) {
	for setting, stored := range map[string]bool{"outbox-messages=3": true, "outbox-bytes=1000": true, "outbox-bytes=1000000": false} {
		l, err := ParseLimits("on", []string{setting})
		require.NoError(t, err)
		identity := testenv.Identity(t)
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Limits: l.Relay, Logger: slog.New(slog.DiscardHandler)}
		dial := func(context.Context) (transport.Conn, error) { return srv.Dial(brep.Dialect{Identity: identity}), nil }
		ids := make([]*crypto.Identity, 2)
		for i := range ids {
			ids[i] = testenv.Identity(t)
		}
		ann, err := probe.Login(t.Context(), dial, ids[0], nil)
		require.NoError(t, err)
		conn, err := dial(t.Context())
		require.NoError(t, err)
		frozen, err := brepclient.Connect(t.Context(), conn, &brepclient.ClientOptions{Identity: ids[1]})
		require.NoError(t, err)
		var last frame.ReceiptStatus
		for range 200 { // more than a pipe holds
			id, err := ann.Send(t.Context(), ids[1].Public(), "x")
			require.NoError(t, err)
			receipt, err := ann.Receipt(t.Context(), id)
			require.NoError(t, err)
			last = receipt.Status
		}
		assert.Equal(t, stored, last == frame.ReceiptStored, setting)
		ann.Close()
		_ = frozen.Close()
		require.NoError(t, srv.Close())
	}
}
