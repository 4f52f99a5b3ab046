package disk_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

// A letter for an absent recipient outlasts a restart of the relay.
func Example() {
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	dir, err := os.MkdirTemp("", "relay")
	check(err)
	defer os.RemoveAll(dir)
	relayID, bobID := newIdentity(), newIdentity()

	run := func(use func(*node.Node)) {
		db, err := disk.Open(dir, &disk.Options{Logger: quiet})
		check(err)
		defer db.Close() // after the relay
		relay, err := node.New(node.Config{Identity: relayID, Store: db, Logger: quiet})
		check(err)
		defer relay.Close()
		use(relay)
	}

	run(func(relay *node.Node) {
		alice := connect(ctx, relay, newIdentity())
		defer alice.Close()
		_, err := alice.Send(ctx, bobID.Public(), client.Text("still here"))
		check(err)
	})
	run(func(relay *node.Node) {
		bob := connect(ctx, relay, bobID)
		defer bob.Close()
		for letter, err := range bob.Messages(ctx) {
			check(err)
			fmt.Println(letter.Text())
			break
		}
	})
	// Output: still here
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
