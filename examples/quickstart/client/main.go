// Client is the client of docs/start.md. It writes to itself through the relay of ../server.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

func main() {
	ctx := context.Background()
	me, err := crypto.LoadOrCreateIdentity("me.key")
	check(err)
	c, err := dial.Connect(ctx, "ws://127.0.0.1:8080", me, nil)
	check(err)
	defer c.Close()
	_, err = c.Send(ctx, me.Public(), client.Text("hello"))
	check(err)
	for letter, err := range c.Messages(ctx) {
		check(err)
		fmt.Println(letter.Protection, letter.Text()) // sealed hello
		break
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
