package brepconn_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/node"
)

// A program logs in, and exchanges single frames with the relay.
func Example() {
	ctx := context.Background()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	conn, err := relay.Dialer("brep")(ctx)
	check(err)
	c, err := brepconn.Connect(ctx, conn, &brepconn.ClientOptions{Identity: newIdentity()})
	check(err)
	defer c.Close()

	request := frame.AppendRequest(nil, 1, []byte(`{"t":"join_room","room":"lobby"}`))
	check(c.Send(ctx, &frame.Brep{Type: frame.TypeRequest, Payload: request}))
	response, err := c.Receive()
	check(err)
	fmt.Printf("%s\n", response.Payload)
	// Output: {"t":"joined_room","room":"lobby","members":1,"req":1,"ok":true}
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
