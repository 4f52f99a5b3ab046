package s3_test

import (
	"context"
	"log"
	"net/http"

	"github.com/sotto-relay/sotto/blob/s3"
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

// db stands for the database of the cluster, such as the result of postgres.Open.
var db cluster.Cluster

// The nodes of a cluster share a bucket for the contents of stored files.
func ExampleOpen() {
	ctx := context.Background()
	identity, err := crypto.LoadIdentity("relay.key")
	check(err)

	bucket, err := s3.Open(ctx, "s3://my-bucket/relay")
	check(err)
	relay, err := node.New(node.Config{Identity: identity, Cluster: db, Files: bucket})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
