package audit_test

import (
	"log"
	"net/http"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/blind/audit"
	"github.com/sotto-relay/sotto/relay/node"
)

// db stands for the relay's store, such as the result of disk.Open.
var db node.Store

// A relay writes a line to a file for each frame that its blind dialect delivers.
func Example() {
	identity, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	file, err := audit.OpenFile("audit.jsonl")
	check(err)
	defer file.Close()
	deliveries := &audit.Log{Sinks: []audit.Sink{file}}
	defer deliveries.Close() // writes the lines that are still waiting

	relay, err := node.New(node.Config{Identity: identity, Store: db, Blind: blind.Dialect{Audit: deliveries}})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
