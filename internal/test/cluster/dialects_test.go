//go:build (long || medium) && unix

package cluster

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/natstest"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A pair holds the address at which each of two clients connects: a host and port, or an https URL.
type pair [2]string

func (p pair) url(i int) string {
	if strings.HasPrefix(p[i], "https://") {
		return p[i]
	}
	return "http://" + p[i]
}

func (p pair) dialer(i int, dialect string) transport.Dialer {
	return ws.Dialer("ws"+strings.TrimPrefix(p.url(i), "http")+"/"+dialect, &ws.DialOptions{TLS: servetest.AnyCertificate})
}

// tryDialects has two clients of each dialect talk to each other.
func tryDialects(t *testing.T, at pair) {
	for name, try := range map[string]func(context.Context, *testing.T, pair){
		"brep": tryNative, "channel": tryChannel, "json": tryJSON, "blind": tryBlind, "mailbox": tryMailbox,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
			defer cancel()
			try(ctx, t, at)
		})
	}
}

func tryNative(ctx context.Context, t *testing.T, at pair) {
	alice, bob := servetest.Connect(t, testenv.Identity(t), at.dialer(0, "brep")), servetest.Connect(t, testenv.Identity(t), at.dialer(1, "brep"))
	letters := make(chan string, 1)
	go bob.Handle(ctx, func(_ context.Context, l *client.Letter) error { letters <- string(l.Data); return nil })
	large := strings.Repeat("x", 1<<20)
	_, err := alice.Send(ctx, bob.Key, client.Text(large), client.Until(client.Read))
	require.NoError(t, err)
	require.True(t, large == <-letters)
	_, err = alice.Send(ctx, bob.Key, client.Text("typing"), client.Ephemeral())
	require.NoError(t, err)
	require.Equal(t, "typing", <-letters)
}

func tryChannel(ctx context.Context, t *testing.T, at pair) {
	alice, bob := servetest.Connect(t, testenv.Identity(t), at.dialer(0, "brep")), servetest.Connect(t, testenv.Identity(t), at.dialer(1, "brep"))
	caller, server := channel.New(alice.Client, nil), channel.New(bob.Client, nil)
	defer caller.Close()
	defer server.Close()
	l, err := server.Listen(ctx, "upper", channel.Allow(alice.Key))
	require.NoError(t, err)
	go l.Serve(func(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
		return bytes.ToUpper(request), nil
	})
	response, err := caller.Call(ctx, bob.Key, "upper", bytes.Repeat([]byte("x"), 500_000))
	require.NoError(t, err)
	require.True(t, bytes.Equal(bytes.Repeat([]byte("X"), 500_000), response))
}

func tryJSON(ctx context.Context, t *testing.T, at pair) {
	var clients [2]*jsonmsg.Client
	for i := range clients {
		c, err := jsonmsg.Connect(ctx, at.dialer(i, "json"), &jsonmsg.ClientOptions{Address: testenv.Identity(t).Public().String()[:16]})
		require.NoError(t, err)
		defer c.Close()
		clients[i] = c
	}
	require.NoError(t, clients[0].Send(ctx, clients[1].Address(), "1", []byte("hello")))
	for event, err := range clients[1].Events(ctx) {
		require.NoError(t, err)
		if m, ok := event.(*jsonmsg.Message); ok {
			require.Equal(t, "hello", string(m.Data))
			return
		}
	}
}

// plainSealer leaves frames in the clear.
type plainSealer struct{}

func (plainSealer) Nonce() string { return "AAAA" }

func (plainSealer) Seal(_ *frame.BlindHeader, _, data []byte) (signature, ciphertext []byte, err error) {
	return []byte("signature"), data, nil
}

func (plainSealer) Open(f *frame.BlindFrame) ([]byte, error) {
	return f.Ciphertext, nil
}

func tryBlind(ctx context.Context, t *testing.T, at pair) {
	key := testenv.Identity(t).Public().String()
	var clients [2]*blind.Client
	for i := range clients {
		clients[i] = blind.NewClient(blind.ClientConfig{Dial: at.dialer(i, "blind"), Sealer: plainSealer{}, Sender: strconv.Itoa(i)})
		defer clients[i].Close()
		event, err := clients[i].Receive(ctx)
		require.NoError(t, err)
		require.True(t, event.Connected)
	}
	received := make(chan string, 1)
	go func() { // this also reads the answer to Rotate
		event, _ := clients[1].Receive(ctx)
		received <- string(event.Data)
	}()
	clients[1].Subscribe(key)
	require.NoError(t, clients[1].Rotate(ctx, key, key+"2"))
	require.NoError(t, clients[0].Send(ctx, blind.Message{Kind: frame.BlindUpdate, EntityID: key, Data: []byte("hello")}))
	require.Equal(t, "hello", <-received)
}

func tryMailbox(ctx context.Context, t *testing.T, at pair) {
	open := func(i int, id *crypto.Identity) *mailbox.Client {
		c, err := mailbox.NewClient(&mailbox.ClientOptions{URL: at.url(i), Identity: id, HTTP: servetest.Web})
		require.NoError(t, err)
		return c
	}
	bob := testenv.Identity(t)
	_, err := open(0, testenv.Identity(t)).Store(ctx, bob.Public(), "aGVsbG8=")
	require.NoError(t, err)
	letters, _, err := open(1, bob).Fetch(ctx, mailbox.FetchOptions{Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.Equal(t, "aGVsbG8=", letters[0].Blob)
	require.NoError(t, open(0, bob).Ack(ctx, letters[0].ID))
}

func TestDialectsOnDifferentNodes(t *testing.T) {
	t.Parallel()
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL())[:2], "--contacts", "open")
	tryDialects(t, pair{nodes[0].Addr, nodes[1].Addr})
}

func TestLiveTrafficWithAndWithoutNATS(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nats := natstest.Start(t)
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL())[:2], "--cluster-nats", nats.URL)
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	at := pair{nodes[0].Addr, nodes[1].Addr}
	servetest.Eventually(t, "NATS has carried a channel", func() bool {
		tryChannel(ctx, t, at)
		return !strings.Contains(nodes[1].Scrape("/metrics"), "\nsotto_cluster_nats_received_total 0\n")
	})
	nats.Stop()
	tryChannel(ctx, t, at)
}

// TestBehindNginx runs the configuration that docs/scaling.md recommends, at default settings.
func TestBehindNginx(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()), "--contacts", "open", "--trusted-proxy", "127.0.0.1/32")
	nginx, addr := servetest.StartBalancer(t, nodes)
	traffic := startTraffic(t, func(int) transport.Dialer { return ws.Dialer("ws://"+addr, nil) })
	nodes[0].Kill()
	traffic.awaitProgress()
	tryDialects(t, pair{addr, addr})

	// New clients are kept away from a node that accepts connections but does not answer.
	nodes[1].Signal(syscall.SIGSTOP)
	var dialers sync.WaitGroup
	for range 30 { // each tries the nodes in a random order
		dialers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if conn, err := ws.Dialer("ws://"+addr+"/?access_token="+secretToken, nil)(ctx); assert.NoError(t, err) {
				_ = conn.Close(transport.CloseNormal, "")
			}
		})
	}
	dialers.Wait()
	require.NotContains(t, nginx.Stop(), secretToken)
}
