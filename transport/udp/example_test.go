package udp_test

import (
	"bytes"
	"context"
	"fmt"
	"log"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/udp"
)

// A listener turns the datagrams of one peer into a connection. Demux says which datagrams open a connection.
func Example() {
	ctx := context.Background()
	sockets, err := udp.Listen(ctx, "127.0.0.1:0", 1)
	check(err)
	demux := func(datagram []byte) (open bool, name, token []byte) {
		return bytes.HasPrefix(datagram, []byte("hello ")), nil, nil
	}
	l := udp.NewListener(sockets, &udp.Options{Demux: demux})
	defer l.Close()

	peer, err := udp.Dialer(l.Addr().String(), nil)(ctx)
	check(err)
	defer peer.Close(transport.CloseNormal, "")
	_, err = peer.Write(transport.Binary, [][]byte{[]byte("hello from a sensor")})
	check(err)

	conn, err := l.Accept() // a relay would call relay.Server.Serve instead
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	_, message, err := conn.Read()
	check(err)
	fmt.Printf("%s\n", message)
	// Output: hello from a sensor
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
