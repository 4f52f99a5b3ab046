package nats_test

import (
	"context"
	"log"
	"net/http"
	"os"

	"github.com/sotto-relay/sotto/cluster/nats"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

// The nodes of a cluster exchange live traffic over NATS, and everything else through PostgreSQL.
func ExampleWrap() {
	ctx := context.Background()
	identity, err := crypto.LoadIdentity("relay.key")
	check(err)
	db, err := postgres.Open(ctx, os.Getenv("DATABASE_URL"), nil)
	check(err)
	defer db.Close()

	cluster, err := nats.Wrap(db, os.Getenv("NATS_URL"), identity, nil)
	check(err)
	defer cluster.Close()
	relay, err := node.New(node.Config{Identity: identity, Cluster: cluster})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
