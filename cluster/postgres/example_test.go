package postgres_test

import (
	"context"
	"log"
	"net/http"
	"os"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

// Each replica of a service runs one node of the relay.
func ExampleOpen() {
	ctx := context.Background()
	identity, err := crypto.LoadIdentity("relay.key")
	if err != nil {
		log.Fatal(err)
	}

	db, err := postgres.Open(ctx, os.Getenv("DATABASE_URL"), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	n, err := node.New(node.Config{Identity: identity, Cluster: db})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	http.Handle("/relay/", n.Handler())
	log.Print(http.ListenAndServe("127.0.0.1:8080", nil))
}
