package tcp_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// A server and a client prove their keys to each other over TCP, and the client then sends a frame. The handshake does not
// protect that frame: on a network that you do not trust, also set the TLS field of the options at both ends.
func Example() {
	serverID, clientID := newIdentity(), newIdentity()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	listener := tcp.NewListener(socket, framing{}, nil)
	defer listener.Close()
	served := make(chan struct{})
	go func() {
		defer close(served)
		conn, err := listener.Accept()
		check(err)
		serve(conn, serverID, clientID.Public())
	}()

	conn, err := tcp.Dialer(socket.Addr().String(), framing{}, nil)(context.Background())
	check(err)
	defer conn.Close(transport.CloseNormal, "")
	logIn(conn, clientID, serverID.Public())
	send(conn, &frame.Brep{Type: frame.TypeData, Payload: []byte("hello")})
	<-served
	// Output: the client says hello
}

// serve admits the client with the given key, and prints its first frame.
func serve(conn transport.Conn, id *crypto.Identity, allowed crypto.PublicKey) {
	defer conn.Close(transport.CloseNormal, "")
	check(conn.SetReadDeadline(time.Now().Add(10 * time.Second)))
	acceptor, err := handshake.NewAcceptor(&handshake.AcceptorConfig{Identity: id, RequireV2: true})
	check(err)
	send(conn, acceptor.Challenge())
	confirmation, err := acceptor.Receive(receive(conn))
	check(err)
	if peer, ok := acceptor.Peer(); !ok || peer.Key != allowed {
		return
	}
	send(conn, confirmation)
	check(conn.SetReadDeadline(time.Time{}))
	fmt.Printf("the client says %s\n", receive(conn).Payload)
}

// logIn runs the client's side of the handshake with a server that must have the given key.
func logIn(conn transport.Conn, id *crypto.Identity, server crypto.PublicKey) {
	check(conn.SetReadDeadline(time.Now().Add(10 * time.Second)))
	client := handshake.NewClient(&handshake.ClientConfig{Identity: id, Expect: &server})
	for done := false; !done; _, done = client.Relay() {
		reply, err := client.Receive(receive(conn))
		check(err)
		if reply != nil {
			send(conn, reply)
		}
	}
	check(conn.SetReadDeadline(time.Time{}))
}

// framing splits a stream into brep frames. They contain their own length, so Head adds nothing.
type framing struct{}

func (framing) Next(b []byte, limit int) (skip, n int, err error) { return frame.NextBrep(b, limit) }
func (framing) Head(dst []byte, _ int) []byte                     { return dst }

func send(conn transport.Conn, f *frame.Brep) {
	for unsent := [][]byte{f.Append(nil)}; len(unsent) > 0; {
		n, err := conn.Write(transport.Binary, unsent)
		check(err)
		unsent = unsent[n:]
	}
}

// receive returns the next frame. Its payload is valid until the next call.
func receive(conn transport.Conn) *frame.Brep {
	_, message, err := conn.Read()
	check(err)
	f, err := frame.DecodeBrep(message)
	check(err)
	return &f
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
