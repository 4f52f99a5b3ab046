package pairing_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/pairing"
	"github.com/sotto-relay/sotto/relay/node"
)

// Two people who do not know each other's keys meet by a short code.
func Example() {
	ctx := context.Background()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	alice, bob := connect(ctx, relay, newIdentity()), connect(ctx, relay, newIdentity())
	defer alice.Close()
	defer bob.Close()
	options := &pairing.Options{Purpose: "example.org/greeting"}

	invitation, err := pairing.Invite(alice, options)
	check(err)
	spoken := invitation.Code().String() // such as 4821-harbor-corn

	done := make(chan struct{})
	go func() { // on Bob's device
		defer close(done)
		code, err := pairing.ParseCode(spoken)
		check(err)
		toAlice, err := pairing.Join(ctx, bob, code, options)
		check(err)
		check(toAlice.Send(ctx, []byte("hello, Alice")))
		check(toAlice.Close())
	}()

	fromBob, err := invitation.Wait(ctx)
	check(err)
	defer fromBob.Close()
	message, err := fromBob.Receive(ctx)
	check(err)
	fmt.Printf("%s\nfrom Bob's key: %t\n", message, fromBob.Peer() == bob.Key())
	<-done
	// Output:
	// hello, Alice
	// from Bob's key: true
}

// connect logs in at a relay in this process. For one elsewhere, see package dial.
func connect(ctx context.Context, relay *node.Node, id *crypto.Identity) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: id, Dial: relay.Dialer("brep")})
	check(err)
	return c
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
