package udp_test

import (
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/udp"
)

// A listener turns the datagrams of one peer into a connection. The dialect says which datagrams open one.
func Example() {
	ctx := context.Background()
	sockets, err := udp.Listen(ctx, "127.0.0.1:0", 1)
	check(err)
	l := udp.NewListener(sockets, &udp.Options{Demux: jsonmsg.Demux})
	defer l.Close()

	peer, err := udp.Dialer(l.Addr().String(), nil)(ctx)
	check(err)
	defer peer.Close(transport.CloseNormal, "")
	_, err = peer.Write(transport.Binary, [][]byte{[]byte(`{"t":"register","addr":"sensor"}`)})
	check(err)

	conn, err := l.Accept() // a relay would call relay.Server.Serve instead
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	_, message, err := conn.Read()
	check(err)
	fmt.Printf("%s\n", message)
	// Output: {"t":"register","addr":"sensor"}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
