// Relay runs a relay that keeps its data in SQLite, until it is interrupted. In examples/sqlitestore, run:
//
//	go run ./cmd/relay -data data
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/examples/sqlitestore"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	dir := flag.String("data", "data", "`directory` for the database, the files and the relay's key")
	address := flag.String("listen", "127.0.0.1:8080", "`host:port` for WebSocket connections")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *dir, *address, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run prints the relay's URL, and serves until ctx ends.
func run(ctx context.Context, dir, address string, out io.Writer) (err error) {
	db, err := sqlitestore.Open(dir, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }() // after the node, which stores undelivered messages as it ends

	id, err := crypto.LoadOrCreateIdentity(filepath.Join(dir, "relay.key"))
	if err != nil {
		return err
	}
	n, err := node.New(node.Config{Identity: id, Store: db, Listeners: []node.Listener{{URL: "ws://" + address}}})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s#%s\n", n.URLs()[0], id.Public())
	return n.Run(ctx)
}
