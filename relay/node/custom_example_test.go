package node_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// A relay on a Unix socket. Any other net.Listener works in the same way.
func ExampleNode_Serve() {
	dir, err := os.MkdirTemp("", "sotto")
	check(err)
	defer os.RemoveAll(dir)
	ctx := context.Background()
	id, _ := crypto.GenerateIdentity()
	me, _ := crypto.GenerateIdentity()
	n, err := node.New(node.Config{Identity: id, InMemory: true})
	check(err)
	defer n.Close()

	framing := brep.Dialect{}.Framing()
	_ = os.Remove(dir + "/relay.sock") // after a crash
	socket, err := net.Listen("unix", dir+"/relay.sock")
	check(err)
	go func() { log.Print(n.Serve(tcp.NewListener(socket, framing, nil), "brep")) }()

	dialSocket := func(ctx context.Context, _, path string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	dialer := tcp.Dialer(dir+"/relay.sock", framing, &tcp.DialOptions{Dial: dialSocket})
	c, err := client.New(ctx, &client.Config{Identity: me, Dial: dialer})
	check(err)
	defer c.Close()

	fmt.Println(n.Server().Stats().Sessions, "session")
	// Output: 1 session
}
