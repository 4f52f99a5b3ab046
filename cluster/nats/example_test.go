package nats_test

import (
	"log"
	"net/http"
	"os"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/nats"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

// db stands for the database of the cluster, such as the result of postgres.Open.
var db cluster.Cluster

// The nodes of a cluster exchange live traffic over NATS, and everything else through PostgreSQL.
func ExampleWrap() {
	identity, err := crypto.LoadIdentity("relay.key")
	check(err)

	wrapped, err := nats.Wrap(db, os.Getenv("NATS_URL"), identity, nil)
	check(err)
	defer wrapped.Close()
	relay, err := node.New(node.Config{Identity: identity, Cluster: wrapped})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
