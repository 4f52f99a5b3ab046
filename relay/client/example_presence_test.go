package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func ExampleClient_Watch() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, srv, dialect := context.Background(), new(relay.Server), brep.Dialect{Identity: newIdentity()}
	defer srv.Close()
	connect := func(id *crypto.Identity) *client.Client {
		c, err := client.New(ctx, &client.Config{Identity: id, Dial: func(context.Context) (transport.Conn, error) {
			return srv.Dial(dialect), nil
		}})
		check(err)
		return c
	}
	bobID := newIdentity()
	ann, bob := connect(newIdentity()), connect(bobID)
	defer ann.Close()
	defer bob.Close()

	check(bob.SetVisible(ctx, true))
	watch, err := ann.Watch(ctx, bobID.Public())
	check(err)
	for change, err := range watch.Changes(ctx) {
		check(err)
		fmt.Println("bob is online:", change.Online)
		if !change.Online {
			break
		}
		check(bob.Close())
	}
	// Output:
	// bob is online: true
	// bob is online: false
}
