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
			_, _ = conn.Write(kind, [][]byte{message})
		}
	})
	server := httptest.NewServer(ws.Handler(echo, nil))
	defer server.Close()

	conn, err := ws.Dialer("ws://"+server.Listener.Addr().String(), nil)(context.Background())
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	_, err = conn.Write(transport.Text, [][]byte{[]byte("hello")})
	check(err)
	_, message, err := conn.Read()
	check(err)
	fmt.Printf("%s\n", message)
	// Output: hello
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
