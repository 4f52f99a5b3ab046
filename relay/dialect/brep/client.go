package brep

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// The client side of the dialect is in package brepconn, which does not link the server.
type (
	// A Client is the client side of one authenticated connection. See [brepconn.Client].
	Client = brepconn.Client

	// ClientOptions configures [Connect]. See [brepconn.ClientOptions].
	ClientOptions = brepconn.ClientOptions

	// A RelayError is the reason that a relay gave for closing the connection or refusing the
	// login. See [brepconn.RelayError].
	RelayError = brepconn.RelayError
)

// ErrExtendedOnly is [brepconn.ErrExtendedOnly].
var ErrExtendedOnly = brepconn.ErrExtendedOnly

// Connect performs the handshake over conn. It calls [brepconn.Connect].
func Connect(ctx context.Context, conn transport.Conn, o *ClientOptions) (*Client, error) {
	return brepconn.Connect(ctx, conn, o)
}

// VerifyAck checks the signature of a read receipt. It calls [brepconn.VerifyAck].
func VerifyAck(r *frame.Receipt, sender, recipient crypto.PublicKey) error {
	return brepconn.VerifyAck(r, sender, recipient)
}
