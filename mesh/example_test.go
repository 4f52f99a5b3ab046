package mesh_test

import (
	"log"
	"net/http"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/node"
)

// A relay links with that of another operator, who lists it in the same way. Their clients can then write to each other.
func Example() {
	identity, err := crypto.LoadOrCreateIdentity("relay.key")
	check(err)
	db, err := disk.Open("relay-data", nil)
	check(err)
	defer db.Close()
	peer, err := mesh.ParsePeer(os.Getenv("PEER")) // wss://relay.example.net#KEY
	check(err)

	relay, err := node.New(node.Config{
		Identity:  identity,
		Store:     db,
		Advertise: "wss://relay.example.org",
		Mesh:      &mesh.Config{Peers: []mesh.Peer{peer}},
	})
	check(err)
	defer relay.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", relay.Handler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
