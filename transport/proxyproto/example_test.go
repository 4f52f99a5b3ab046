package proxyproto_test

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"

	"github.com/sotto-relay/sotto/transport/proxyproto"
)

// A server behind a load balancer learns the address of its client.
func ExampleListen() {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	l := proxyproto.Listen(socket, &proxyproto.Options{Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
	defer l.Close()

	balancer, err := net.Dial("tcp", l.Addr().String())
	check(err)
	defer balancer.Close()
	_, err = io.WriteString(balancer, "PROXY TCP4 192.0.2.7 198.51.100.1 50000 443\r\n")
	check(err)

	conn, err := l.Accept()
	check(err)
	defer conn.Close()
	fmt.Println(conn.RemoteAddr())
	// Output: 192.0.2.7:50000
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
