package handshake

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// Errors of the machines that a caller can act on, besides [*KeyMismatchError].
// They come wrapped in an [*Error].
var (
	// ErrLegacyRelay means that the relay offers only v1, which ClientConfig.AllowLegacy does not allow.
	// An attacker on the network can also cause this error.
	ErrLegacyRelay = errors.New("the relay speaks handshake v1 only, which is not allowed here")

	// ErrSelf means that the relay at the other end has our own key: the
	// address leads back to ourselves.
	ErrSelf = errors.New("the peer has our own key")
)

// A KeyMismatchError means that a relay has another key than the one pinned or
// seen before.
type KeyMismatchError struct {
	Want, Got crypto.PublicKey
}

func (e *KeyMismatchError) Error() string {
	return fmt.Sprintf("the relay's key is %v, expected %v", e.Got, e.Want)
}

// An Error says why a handshake failed. Its text may name keys, never secrets;
// a peer is shown the Code only.
type Error struct {
	// Code is the reason to report to the peer. CodeMalformed is for a frame that is not part of the
	// handshake. CodeNotAuthenticated is for a frame that is out of turn, or was made for another
	// challenge, relay or role. CodeBadSignature is for a wrong signature. CodeDenied is for a peer that
	// is refused whatever it proves, and for any frame after the handshake. CodeTooLarge is for a token
	// over MaxToken, and CodeInternal for a failure of Rand.
	Code frame.Code
	Err  error
}

func (e *Error) Error() string { return "handshake: " + e.Err.Error() }

func (e *Error) Unwrap() error { return e.Err }

func refuse(code frame.Code, reason string) error {
	return &Error{code, errors.New(reason)}
}
