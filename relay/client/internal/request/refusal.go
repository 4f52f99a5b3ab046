package request

import (
	"errors"

	"github.com/sotto-relay/sotto/frame"
)

// ErrLegacySession is documented in package client.
var ErrLegacySession = errors.New("client: not possible with a relay that speaks handshake v1")

// A Refusal is the code with which a relay has refused a request or a message. With errors.Is, it matches every
// client.RefusedError that has the code, so that the client's parts can recognize a refusal without importing package client.
type Refusal frame.Code

func (r Refusal) Error() string { return "client: refused: " + frame.Code(r).String() }
