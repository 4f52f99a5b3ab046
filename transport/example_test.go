package transport_test

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A server and a client exchange messages. Only the first lines depend on the medium, which is a pipe here.
func Example() {
	network := pipe.Listen()
	defer network.Close()
	var listener transport.Listener = network
	var dial transport.Dialer = network.Dial

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go shout(conn)
		}
	}()

	conn, err := dial(context.Background())
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	check(conn.SetReadDeadline(time.Now().Add(time.Minute)))
	check(write(conn, transport.Binary, []byte("hello")))
	_, reply, err := conn.Read()
	check(err)
	fmt.Printf("%s\n", reply)
	// Output: HELLO
}

// shout returns each message in upper case, until the connection ends.
func shout(conn transport.Conn) {
	defer conn.Close(transport.CloseNormal, "")
	for {
		kind, message, err := conn.Read()
		if err != nil {
			return
		}
		err = write(conn, kind, []byte(strings.ToUpper(string(message))))
		if err != nil {
			return
		}
	}
}

// write sends one message. A call of Write may accept only a part of it.
func write(conn transport.Conn, kind transport.Kind, message []byte) error {
	for {
		n, err := conn.Write(kind, [][]byte{message})
		if n == 1 || err != nil {
			return err
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
