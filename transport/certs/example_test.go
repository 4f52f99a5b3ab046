package certs_test

import (
	"log"
	"net/http"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport/certs"
)

// db stands for the relay's store, such as the result of disk.Open.
var db node.Store

// A relay serves TLS with a certificate that can be renewed while it runs.
func ExampleLoadFiles() {
	identity, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	cert, err := certs.LoadFiles("fullchain.pem", "privkey.pem", nil)
	check(err)

	relay, err := node.New(node.Config{Identity: identity, Store: db})
	check(err)
	defer relay.Close()
	server := &http.Server{Addr: ":443", Handler: relay.Handler(), TLSConfig: cert.Config(), ReadHeaderTimeout: 15 * time.Second}
	log.Print(server.ListenAndServeTLS("", ""))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
