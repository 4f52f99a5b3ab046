package webpush_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// A relay offers pushes to its clients. Package client/push shows their side.
func ExampleNew() {
	ctx, relayID := context.Background(), newIdentity()
	pusher, err := webpush.New(relayID, webpush.Options{Contact: "mailto:ops@example.org"})
	check(err)
	relay, err := node.New(node.Config{Identity: relayID, Push: pusher, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()

	c := connect(ctx, relay, newIdentity())
	defer c.Close()
	capabilities, err := c.Capabilities(ctx)
	check(err)
	fmt.Println(slices.Contains(capabilities.Features, "push"))
	// Output: true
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
