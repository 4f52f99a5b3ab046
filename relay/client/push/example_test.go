package push_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// Bob is not connected, and reads a letter from the push that announces it.
func Example() {
	// This server stands in for the push service of Bob's device, such as a UnifiedPush distributor.
	pushes := make(chan []byte, 1)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		pushes <- body
		w.WriteHeader(http.StatusCreated)
	}))
	defer service.Close()

	ctx, relayID := context.Background(), newIdentity()
	pusher, err := webpush.New(relayID, webpush.Options{
		Contact: "mailto:ops@example.org",
		Allow:   []string{service.Listener.Addr().String()}, // a public service needs no entry
	})
	check(err)
	relay, err := node.New(node.Config{Identity: relayID, Push: pusher, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()

	bobID := newIdentity()
	bob := connect(ctx, relay, bobID)
	check(push.Subscribe(ctx, bob, push.Subscription{Endpoint: service.URL}))
	check(bob.Close())

	alice := connect(ctx, relay, newIdentity())
	defer alice.Close()
	_, err = alice.Send(ctx, bobID.Public(), client.Text("lunch?"))
	check(err)

	// The push starts Bob's program, which need not wait for a connection to open it.
	body := <-pushes
	bob, err = client.New(ctx, &client.Config{Identity: bobID, Dial: relay.Dialer("brep"), StartOffline: true})
	check(err)
	defer bob.Close()
	message, err := push.Open(bob, body)
	check(err)
	if message.Letter != nil { // otherwise, it did not fit into the push
		fmt.Println(message.Letter.Text())
	}
	// Output: lunch?
}

// connect logs in at a relay in this process. For one elsewhere, see package dial.
func connect(ctx context.Context, relay *node.Node, id *crypto.Identity) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: id, Dial: relay.Dialer("brep")})
	check(err)
	return c
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
