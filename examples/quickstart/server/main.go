// Server is the README's relay, mounted in an HTTP server.
package main

import (
	"log"
	"net/http"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/node"
)

func main() {
	id, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("relay-data", nil)
	check(err)
	defer db.Close()
	relay, err := node.New(node.Config{Identity: id, Store: db, Contacts: mailbox.Open{}})
	check(err)
	defer relay.Close()
	http.Handle("/sotto/", relay.Handler())
	check(http.ListenAndServe("127.0.0.1:8080", nil))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
