package webhook_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webhook"
)

// A relay tells a service that a letter waits for somebody who is not connected.
func Example() {
	requests := make(chan string, 1)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a real service first verifies the signature
		requests <- string(body)
	}))
	defer service.Close()

	ctx, relayID := context.Background(), newIdentity()
	hook, err := webhook.New(service.URL, relayID)
	check(err)
	relay, err := node.New(node.Config{Identity: relayID, Wake: hook.Wake, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()

	alice, bob := connect(ctx, relay, newIdentity()), newIdentity().Public()
	defer alice.Close()
	_, err = alice.Send(ctx, bob, client.Text("lunch?"))
	check(err)
	fmt.Println("the request names Bob:", strings.Contains(<-requests, bob.String()))
	// Output: the request names Bob: true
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
