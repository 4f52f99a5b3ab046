// Hello is the README's program: a relay and two clients that talk in memory.
package main

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func main() {
	server := &relay.Server{Inbox: inbox.NewMemory(nil)}
	defer server.Close()
	network := pipe.Listen()
	go server.Serve(network, brep.Dialect{Identity: must(crypto.GenerateIdentity())})

	ctx := context.Background()
	alice := must(client.New(ctx, &client.Config{Identity: must(crypto.GenerateIdentity()), Dial: network.Dial}))
	defer alice.Close()
	bob := must(client.New(ctx, &client.Config{Identity: must(crypto.GenerateIdentity()), Dial: network.Dial}))
	defer bob.Close()

	must(alice.Send(ctx, bob.Key(), client.Text("hello")))
	for letter, err := range bob.Messages(ctx) {
		fmt.Println(must(letter, err).Text()) // hello
		break
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
