package blob_test

import (
	"log"
	"net/http"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/node"
)

// A relay keeps the contents of stored files on another disk than its messages.
func ExampleNewDir() {
	identity, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("/var/lib/relay", nil)
	check(err)
	defer db.Close()

	relay, err := node.New(node.Config{Identity: identity, Store: db, Files: blob.NewDir("/mnt/large/files")})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
