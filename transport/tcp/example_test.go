package tcp_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// A relay and its client talk over TCP. Any net.Listener will do, also one of Unix sockets.
func Example() {
	ctx := context.Background()
	relay, err := node.New(node.Config{Identity: newIdentity(), InMemory: true, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	go relay.Serve(tcp.NewListener(socket, brepconn.Framing{}, nil), "brep")

	c, err := client.New(ctx, &client.Config{
		Identity: newIdentity(),
		Dial:     tcp.Dialer(socket.Addr().String(), brepconn.Framing{}, nil),
	})
	check(err)
	defer c.Close()
	receipt, err := c.Send(ctx, newIdentity().Public(), client.Text("hello"))
	check(err)
	fmt.Println(receipt.Status)
	// Output: stored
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
