package ws_test

import (
	"context"
	"fmt"
	"log"
	"net/http/httptest"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A server echoes a message. A relay would pass the result of relay.Server.Speak to Handler.
func Example() {
	echo := transport.HandlerFunc(func(conn transport.Conn) {
		defer conn.Close(transport.CloseNormal, "")
		kind, message, err := conn.Read()
		if err == nil {
			_ = write(conn, kind, message)
		}
	})
	server := httptest.NewServer(ws.Handler(echo, nil))
	defer server.Close()

	conn, err := ws.Dialer("ws://"+server.Listener.Addr().String(), nil)(context.Background())
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	check(write(conn, transport.Text, []byte("hello")))
	_, message, err := conn.Read()
	check(err)
	fmt.Printf("%s\n", message)
	// Output: hello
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
