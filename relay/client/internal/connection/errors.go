package connection

import (
	"errors"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

var errCredential = errors.New("client: credential")

// A trustError means that the relay's key cannot be looked up or recorded.
type trustError struct{ err error }

func (e *trustError) Error() string {
	return "client: cannot read or record the relay's key: " + e.err.Error()
}

func (e *trustError) Unwrap() error { return e.err }

// isPermanent reports whether it is useless or harmful to connect again without a change
// (spec native.md, "Codes").
func isPermanent(err error) bool {
	var (
		byRelay *brepconn.RelayError
		byUs    *handshake.Error
		trust   *trustError
	)
	switch {
	case errors.As(err, &byRelay):
		return byRelay.Final()
	case errors.As(err, &byUs): // A malformed message or a lack of randomness may be temporary.
		return byUs.Code != frame.CodeMalformed && byUs.Code != frame.CodeInternal
	}
	return errors.As(err, &trust) || errors.Is(err, transport.ErrInvalidAddress) || err == cause.ErrNoPools
}

// closedWith reports whether the relay ended a session with the given code.
func closedWith(err error, code frame.Code) bool {
	re, ok := errors.AsType[*brepconn.RelayError](err)
	return ok && re.Code == code
}
