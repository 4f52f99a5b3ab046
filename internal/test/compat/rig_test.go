//go:build long || medium

package compat

// tools/baseline also compiles this file against the release that it records.

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
)

var relayID, alice, bob, blocked = identity(1), identity(2), identity(3), identity(4)

func identity(n byte) *crypto.Identity {
	return must(crypto.IdentityFromSeed(bytes.Repeat([]byte{n}, 32)))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// written is the fake time at which the fixtures were written.
var written = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// longText is too long to be stored inline with its entry.
var longText = strings.Repeat("long ", 500)

func transfer() client.FileSource {
	return client.FileSource{Name: "a.txt", Size: 4, Content: strings.NewReader("file"), Transfer: [16]byte{1}}
}

// largeFile has two parts.
func largeFile() client.FileSource {
	content := strings.NewReader(strings.Repeat(longText, 8))
	return client.FileSource{Name: "large.txt", Size: content.Size(), Content: content}
}

var bannedNetwork = netip.MustParsePrefix("192.0.2.0/24")

func openStore(t *testing.T, dir string) *disk.DB {
	db := must(disk.Open(dir, nil))
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// A rig is a relay with all dialects that store something.
type rig struct {
	t      *testing.T
	db     *disk.DB
	server *relay.Server
	mesh   *mesh.Mesh
	brep   brep.Dialect
	web    http.Handler
}

func newRig(t *testing.T, dir string, cfg mesh.Config) *rig {
	return newRigOn(t, openStore(t, dir), cfg)
}

func newRigOn(t *testing.T, db *disk.DB, cfg mesh.Config, configure ...func(*relay.Server)) *rig {
	cfg.State = db.State()
	m := mesh.New(&cfg)
	s := &relay.Server{Inbox: db.Inbox(), State: db.State(), Mesh: m}
	for _, f := range configure {
		f(s)
	}
	ended := make(chan error)
	go func() { ended <- m.Run(context.Background(), s) }()
	t.Cleanup(func() {
		require.NoError(t, s.Close())
		require.NoError(t, <-ended)
	})
	key := cfg.Identity.Public()
	return &rig{t, db, s, m, brep.Dialect{Identity: cfg.Identity, Durable: true, Mesh: m}, mailbox.Handler(s, mailbox.Open{}, &mailbox.Options{Relay: &key})}
}

func (r *rig) client(cfg client.Config) *client.Client {
	cfg.Dial = func(context.Context) (transport.Conn, error) { return r.server.Dial(r.brep), nil }
	cfg.Trace = &client.Trace{StoreFailed: func(err error) { r.t.Errorf("client store: %v", err) }}
	c := must(client.New(r.t.Context(), &cfg))
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// json sends the requests on a new connection, and returns one reply for each.
func (r *rig) json(requests ...string) (replies string) {
	c := r.server.Dial(jsonmsg.Dialect{})
	defer c.Close(transport.CloseNormal, "")
	for _, q := range requests {
		must(c.Write(transport.Text, [][]byte{[]byte(q)}))
		_, reply, err := c.Read()
		require.NoError(r.t, err)
		replies += string(reply)
	}
	return replies
}

func registerAlias(keyDigit string) string {
	return `{"t":"register","addr":"ann","pubkey":"` + strings.Repeat(keyDigit, 42) + `A="}`
}

func (r *rig) mailbox(id *crypto.Identity) *mailbox.Client {
	key := relayID.Public()
	web := &http.Client{Transport: handlerTransport{r.web}}
	return must(mailbox.NewClient(&mailbox.ClientOptions{URL: "http://127.0.0.1", Identity: id, Relay: &key, HTTP: web}))
}

// A handlerTransport answers HTTP requests without a network.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	req = req.Clone(req.Context())
	req.RequestURI = req.URL.RequestURI()
	h.ServeHTTP(w, req)
	return w.Result(), nil
}

// texts consumes the letters that arrive within a second.
func texts(c *client.Client) (all []string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for l, err := range c.Messages(ctx) {
		if err != nil {
			break
		}
		all = append(all, l.Text())
	}
	return all
}
