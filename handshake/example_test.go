package handshake_test

import (
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
)

// A client and a relay prove their keys to each other. Carrying the frames between them is up to the caller.
func Example() {
	relayID, clientID := newIdentity(), newIdentity()
	relayKey := relayID.Public()
	acceptor, err := handshake.NewAcceptor(&handshake.AcceptorConfig{Identity: relayID})
	check(err)
	caller := handshake.NewClient(&handshake.ClientConfig{Identity: clientID, Expect: &relayKey})

	answer, err := caller.Receive(acceptor.Challenge())
	check(err)
	confirmation, err := acceptor.Receive(answer)
	check(err)
	_, err = caller.Receive(confirmation)
	check(err)

	peer, _ := acceptor.Peer()
	server, _ := caller.Relay()
	fmt.Println(peer.Key == clientID.Public(), server.Key == relayKey)
	// Output: true true
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
