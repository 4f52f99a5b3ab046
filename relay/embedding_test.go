package relay_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/pipe"
)

type durableInbox struct{ inbox.Store }

func (durableInbox) Durable() bool { return true }

type durableFiles struct{ blob.Store }

func (durableFiles) Durable() bool { return true }

func TestMissingStateIsRefused(t *testing.T) {
	memory := inbox.NewMemory(nil)
	for name, test := range map[string]struct {
		server  *relay.Server
		refuses bool
		logged  int
	}{
		"zero":             {&relay.Server{}, false, 0},
		"all in memory":    {&relay.Server{Inbox: memory, Files: new(blob.Memory)}, false, 0},
		"chosen State":     {&relay.Server{Inbox: durableInbox{memory}, State: inbox.NewMemoryState(nil)}, false, 0},
		"undeclared inbox": {&relay.Server{Inbox: struct{ inbox.Store }{memory}}, false, 1},
		"durable inbox":    {&relay.Server{Inbox: durableInbox{memory}}, true, 1},
		"durable files":    {&relay.Server{Files: durableFiles{new(blob.Memory)}}, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				srv, dialect := test.server, brep.Dialect{Identity: generate()}
				srv.Logger = slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))
				defer srv.Close()
				ready := srv.Ready()
				assert.Equal(t, test.logged, strings.Count(out.String(), "set Server.State"))
				if !test.refuses {
					require.NoError(t, ready)
					return
				}
				require.ErrorContains(t, ready, "set Server.State")
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, conn := pipe.New()
				require.ErrorIs(t, srv.ServeConn(ctx, conn, dialect), ready)
				_, err := srv.BeginRequest(ctx, dialect, nil, nil)
				require.ErrorIs(t, err, ready)
				_, err = srv.Deliver(ctx, dialect, &relay.Message{To: relay.Address{Name: "away"}})
				require.ErrorIs(t, err, ready)
				require.ErrorIs(t, srv.Serve(pipe.Listen(), dialect), ready)
			})
		})
	}
}

func TestMisconfiguredDialectIsReportedOnce(t *testing.T) {
	var out strings.Builder
	srv := &relay.Server{Logger: slog.New(slog.NewTextHandler(&out, nil))}
	for range 3 {
		_, _, err := srv.Dial(brep.Dialect{}).Read()
		require.Error(t, err)
	}
	require.NoError(t, srv.Close())
	assert.Equal(t, 1, strings.Count(out.String(), "Dialect.Identity is required"))
}

func sealedFrame(t *testing.T, to crypto.PublicKey, text string) []byte {
	from := generate()
	key, err := to.SealKey()
	require.NoError(t, err)
	f := frame.Brep{Type: frame.TypeSealed, ID: [16]byte{1, 2, 3}, Sender: from.Public()}
	f.Payload, f.Signature, err = crypto.Seal(from, key, f.ID, crypto.Content{Type: crypto.Text, Data: []byte(text)})
	require.NoError(t, err)
	return f.Append(nil)
}

func TestDeliverRefusesWhatAKeyCannotReceive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair := relaytest.NewPair(t, nil)
		bob := pair.Bob.Key()
		for name, data := range map[string][]byte{
			"nothing":          nil,
			"text":             []byte("hello"),
			"long text":        []byte(strings.Repeat("hello", 100)),
			"part of a frame":  sealedFrame(t, bob, "hello")[:200],
			"no recipient":     (&frame.Brep{Type: frame.TypeData, Payload: []byte("hello")}).Append(nil),
			"another's letter": sealedFrame(t, pair.Alice.Key(), "hello"),
		} {
			outcome, err := pair.Server.Deliver(t.Context(), pair.Dialect, &relay.Message{To: relay.KeyAddress(bob), Data: data})
			assert.Error(t, err, name)
			assert.Equal(t, relay.Outcome{Status: relay.Refused, Code: relay.CodeMalformed}, outcome, name)
		}
		assert.False(t, pair.Server.Waiting(relay.KeyAddress(bob)))
	})
}

func TestDeliverNeedsOnlyARecipientAndAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		pair := relaytest.NewPair(t, nil)
		carol := generate()
		inHex := relay.Address{Realm: relay.RealmBrep, Name: carol.Public().String()}
		m := &relay.Message{To: inHex, Data: sealedFrame(t, carol.Public(), "hello")}
		outcome, err := pair.Server.Deliver(ctx, pair.Dialect, m)
		require.NoError(t, err)
		require.Equal(t, relay.Stored, outcome.Status)

		var text string
		for letter, err := range pair.Peer(t, carol).Messages(ctx) {
			require.NoError(t, err)
			text = letter.Text()
			break
		}
		assert.Equal(t, "hello", text)
		time.Sleep(time.Second)
		assert.False(t, pair.Server.Waiting(inHex), "her acknowledgement deletes it")
	})
}
