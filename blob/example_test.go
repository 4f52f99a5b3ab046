package blob_test

import (
	"log"
	"net"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// These stand for the stores of the relay's messages and state, such as those of a disk.DB.
var (
	messages inbox.Store
	state    inbox.State
)

// A relay keeps the contents of stored files on another disk than its messages. Config of package node has the same field.
func ExampleNewDir() {
	identity, err := crypto.LoadOrCreateIdentity("relay.key")
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:7000")
	if err != nil {
		log.Fatal(err)
	}

	server := &relay.Server{Inbox: messages, State: state, Files: blob.NewDir("/mnt/large/files")}
	defer server.Close()
	dialect := brep.Dialect{Identity: identity}
	log.Print(server.Serve(tcp.NewListener(listener, dialect.Framing(), nil), dialect))
}
