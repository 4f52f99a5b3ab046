package state_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/transport"
)

// A program runs twice without a network. The second run takes over the letter of the first.
func Example() {
	dir, err := os.MkdirTemp("", "state")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	me, err := crypto.GenerateIdentity()
	if err != nil {
		log.Fatal(err)
	}

	run := func(text string) {
		store, err := state.Open(dir)
		if err != nil {
			log.Fatal(err)
		}
		defer store.Close()

		ctx := context.Background()
		c, err := client.New(ctx, &client.Config{
			Identity: me, Store: store, StartOffline: true, Logger: slog.New(slog.DiscardHandler),
			Dial: func(context.Context) (transport.Conn, error) { return nil, errors.New("no network") },
		})
		if err != nil {
			log.Fatal(err)
		}
		defer c.Close()

		// A sealed letter would wait for a connection, since this store has never had the recipient's card.
		if _, err := c.Send(ctx, me.Public(), client.Text(text), client.NoWait(), client.Signed()); err != nil {
			log.Fatal(err)
		}
		fmt.Println("letters to send:", len(c.Pending()))
	}
	run("one")
	run("two")
	// Output:
	// letters to send: 1
	// letters to send: 2
}
