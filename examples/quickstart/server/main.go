// Server is the relay of docs/start.md: a relay with a disk store, which stops gracefully.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("relay-store", nil)
	check(err)
	n, err := node.New(node.Config{Identity: id, Store: db, Listeners: []node.Listener{{URL: "ws://127.0.0.1:8080"}}})
	check(err)
	err = n.Run(ctx) // until a signal
	check(errors.Join(err, db.Close()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
