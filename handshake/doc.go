// Package handshake lets the two ends of a brep connection prove their keys to each other
// (docs/spec/brep.md, "Handshake v1" to "Relay to relay").
//
// It does not encrypt or authenticate the frames that follow. Run the connection over TLS, or
// sign and seal each payload with package crypto.
//
// Both ends must be built with releases of sotto that have the same protocol number. Otherwise the handshake fails, with an
// error that says which end to upgrade. Handshake v1 has no such number.
//
// Each end of a connection is a state machine:
//
//   - An [Acceptor] is the server, called the relay here, that accepted the connection.
//   - A [Client] is a client that opened the connection.
//   - A [Dialler] is a relay that opened the connection to another relay.
//
// A machine takes the incoming frames in order, and returns the frame to send, if any. It does
// no I/O, has no clock and starts no goroutine. The caller reads and writes the frames, and should
// give up after 10 seconds. Package frame encodes them, and package transport carries them.
//
// Without the checks of errors, a server does this:
//
//	acceptor, err := handshake.NewAcceptor(&handshake.AcceptorConfig{Identity: id, RequireV2: true})
//	send(acceptor.Challenge())
//	confirmation, err := acceptor.Receive(receive())
//	if peer, ok := acceptor.Peer(); !ok || !isAllowed(peer.Key) {
//		return // and close the connection
//	}
//	send(confirmation)
//
// Any client can prove a key, so the server must decide whether to admit that key. With
// RequestToken or AdmitRelay there are more frames; call Receive until [Acceptor.Done] is true.
// A client names the key that it expects, and does this:
//
//	client := handshake.NewClient(&handshake.ClientConfig{Identity: id, Expect: &serverKey})
//	for done := false; !done; _, done = client.Relay() {
//		reply, err := client.Receive(receive())
//		if reply != nil {
//			send(reply)
//		}
//	}
//
// The file example_test.go in package transport/tcp has a complete program.
//
// An error from Receive means that the frame was refused, and that the caller must close the
// connection. [Error] has the code to report to the peer. A refused frame does not change the machine.
//
// A machine belongs to one connection, and may be used by one goroutine at a time. It keeps no
// reference to a frame that it was given.
//
// A [TrustStore] remembers the key that a relay had at first use, for clients that do not know
// the key in advance. [FileTrust] is the only part of the package that does I/O.
package handshake
