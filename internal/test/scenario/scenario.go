// Package scenario uses a relay on an embedder's own store and transport as an application would. It is a
// package so that examples/sqlitestore, which is another module, can run it too.
package scenario

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// A Store is the store under test.
type Store struct {
	// Open is called for each start of the relay, and must find what the earlier ones have stored.
	Open func(t *testing.T) (store node.Store, close func() error)

	// DeletionError, if not empty, says that deleting an entry must fail with an error that has this text.
	DeletionError string
}

const posts = 25

var quiet = slog.New(slog.DiscardHandler)

// Run goes through letters, a group with paging and deletion, an attachment and a push, and checks after a
// restart that all of it is still there, and that new devices find the group.
func Run(t *testing.T, store Store) {
	w := newWorld(t, store)
	aliceID, bobID := newIdentity(t), newIdentity(t)
	stop := w.start()
	alice, bob := w.connect(aliceID), w.connect(bobID)

	w.send(alice, bob.Key(), "hello")
	require.Equal(t, "hello", w.receive(bob))

	group, err := alice.NewGroup(w.ctx)
	require.NoError(t, err)
	require.NoError(t, group.Add(w.ctx, bob.Key()))
	chat := w.openChat(alice, group)
	var want []string
	for i := range posts {
		want = append(want, fmt.Sprint("post ", i))
		require.NoError(t, chat.Append(w.ctx, []byte(want[i])))
	}
	texts, ids := w.pageBackwards(w.openChat(bob, group))
	require.Equal(t, want, texts)

	const regretted = 7
	err = chat.Delete(w.ctx, ids[regretted])
	if store.DeletionError != "" {
		require.ErrorContains(t, err, store.DeletionError)
	} else {
		require.NoError(t, err)
		want = slices.Delete(want, regretted, regretted+1)
	}

	photo := bytes.Repeat([]byte("three segments "), 150_000)
	ref, err := files.Put(w.ctx, alice, bytes.NewReader(photo), nil)
	require.NoError(t, err)
	want = append(want, ref.String())
	require.NoError(t, chat.Append(w.ctx, []byte(ref.String())))

	require.NoError(t, push.Subscribe(w.ctx, bob, push.Subscription{Endpoint: w.pushService.URL + "/bob"}))
	require.NoError(t, bob.Close())
	stop() // Bob's session has ended for certain
	stop = w.start()
	require.NoError(t, alice.Close())
	w.send(w.connect(aliceID), bob.Key(), "while you were away")
	var pushed []byte
	select {
	case pushed = <-w.pushes:
	case <-w.ctx.Done():
		t.Fatal("no push has arrived")
	}

	stop()
	stop = w.start()
	bob = w.connect(bobID)
	message, err := push.Open(bob, pushed)
	require.NoError(t, err)
	require.NotNil(t, message.Letter)
	require.Equal(t, "while you were away", message.Letter.Text())
	require.Equal(t, "while you were away", w.receive(bob))

	texts, _ = w.pageBackwards(w.openChat(bob, group))
	require.Equal(t, want, texts)
	require.True(t, bytes.Equal(photo, w.download(bob, texts[len(texts)-1])), "the attachment has changed")

	require.NoError(t, bob.Close())
	stop()
	w.start()
	laptop := w.connectWith(bobID, nil)
	require.Equal(t, group.ID(), w.firstGroup(laptop).ID())
	texts, _ = w.pageBackwards(w.openChat(laptop, group))
	require.Equal(t, want, texts)
	require.Equal(t, group.ID(), w.firstGroup(w.connectWith(aliceID, nil)).ID())
}

// A world has what outlasts the relay's restarts.
type world struct {
	t           *testing.T
	ctx         context.Context
	store       Store
	identity    *crypto.Identity
	stores      map[crypto.PublicKey]inbox.State
	pushService *httptest.Server
	pushes      chan []byte

	network *network // of the running relay
}

func newWorld(t *testing.T, store Store) *world {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	w := &world{
		t: t, ctx: ctx, store: store, identity: newIdentity(t),
		stores: make(map[crypto.PublicKey]inbox.State), pushes: make(chan []byte, 1),
	}
	w.pushService = httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case w.pushes <- body:
		default:
		}
		response.WriteHeader(http.StatusCreated)
	}))
	t.Cleanup(w.pushService.Close)
	return w
}

func newIdentity(t *testing.T) *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	return id
}

// start runs the relay until stop is called or the test ends.
func (w *world) start() (stop func()) {
	store, closeStore := w.store.Open(w.t)
	options := webpush.Options{Contact: "mailto:ops@example.org", Allow: []string{w.pushService.Listener.Addr().String()}}
	pusher, err := webpush.New(w.identity, options)
	require.NoError(w.t, err)
	n, err := node.New(node.Config{Identity: w.identity, Store: store, Push: pusher, SealedOnly: true, Logger: quiet})
	require.NoError(w.t, err)

	network, served := newNetwork(), make(chan error, 1)
	w.network = network
	go func() { served <- n.Serve(network, "brep") }()
	stop = sync.OnceFunc(func() {
		require.NoError(w.t, n.Close())
		require.ErrorIs(w.t, <-served, relay.ErrServerClosed)
		require.NoError(w.t, closeStore())
	})
	w.t.Cleanup(stop)
	return stop
}

// connect logs in at the running relay, with the Store that the identity has used before.
func (w *world) connect(id *crypto.Identity) *client.Client {
	if w.stores[id.Public()] == nil {
		w.stores[id.Public()] = inbox.NewMemoryState(nil)
	}
	return w.connectWith(id, w.stores[id.Public()])
}

// connectWith logs in at the running relay. store may be nil.
func (w *world) connectWith(id *crypto.Identity, store inbox.State) *client.Client {
	c, err := client.New(w.ctx, &client.Config{Identity: id, Dial: w.network.dial, Store: store, Logger: quiet})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (w *world) send(c *client.Client, to crypto.PublicKey, text string) {
	_, err := c.Send(w.ctx, to, client.Text(text))
	require.NoError(w.t, err)
}

func (w *world) receive(c *client.Client) string {
	for letter, err := range c.Messages(w.ctx) {
		require.NoError(w.t, err)
		return letter.Text()
	}
	w.t.Fatal("no letter has arrived")
	return ""
}

// firstGroup waits until a client has a group.
func (w *world) firstGroup(c *client.Client) *client.Group {
	ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second)
	defer cancel()
	for g, err := range c.JoinedGroups(ctx) {
		require.NoError(w.t, err, "the device has found no group")
		return g
	}
	return nil
}

func (w *world) openChat(c *client.Client, g *client.Group) *history.Log {
	chat, err := history.Open(w.ctx, c.Group(g.Owner(), g.ID()), "chat", nil)
	require.NoError(w.t, err)
	return chat
}

// pageBackwards reads a whole chat from its end, in several pages.
func (w *world) pageBackwards(chat *history.Log) (texts, ids []string) {
	const pageSize = 10
	page, err := chat.Latest(w.ctx, pageSize)
	for {
		require.NoError(w.t, err)
		for _, e := range slices.Backward(page.Entries) {
			require.False(w.t, e.Gap)
			texts, ids = slices.Insert(texts, 0, string(e.Items[0])), slices.Insert(ids, 0, e.ID)
		}
		if !page.More {
			return texts, ids
		}
		page, err = page.Earlier(w.ctx, pageSize)
	}
}

func (w *world) download(c *client.Client, reference string) []byte {
	ref, err := files.ParseRef(reference)
	require.NoError(w.t, err)
	file, err := files.Open(w.ctx, c, ref)
	require.NoError(w.t, err)
	defer file.Close()
	content, err := io.ReadAll(file)
	require.NoError(w.t, err)
	return content
}
