package brepconn

import (
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/cause"
)

// A RelayError is the reason that a relay gave for closing the connection or refusing the
// login, in an ERROR or GOAWAY frame or with a close code. Its fields are not verified.
type RelayError struct {
	// Code is exact if it came in a frame. If there is only a close code, as in a legacy
	// session, Code is the one named by the close reason, or else an approximation such as
	// CodeDenied for 1008.
	Code   frame.Code
	Reason string // a sentence, at most 123 bytes of UTF-8, possibly empty

	// RetryAfter is how long a relay that is shutting down asks this client to wait before
	// reconnecting, or zero. It differs between clients, to spread the load.
	RetryAfter time.Duration

	// Other is the address of an alternative relay named in GOAWAY, or empty. Its length and
	// content are unchecked. Follow it only if it matches a configured address.
	Other string
}

func (e *RelayError) Error() string {
	if e.Reason == "" || e.Reason == e.Code.String() {
		return "brep: the relay refuses: " + e.Code.String()
	}
	return fmt.Sprintf("brep: the relay refuses: %v: %q", e.Code, e.Reason)
}

// Is lets [errors.Is] match the causes that package client declares, such as ErrBanned and ErrTokenExpired.
func (e *RelayError) Is(target error) bool { return cause.Is(e.Code, e.Reason, target) }

// Final reports whether the client should not reconnect automatically, because it was rejected
// or a newer login with the same key has replaced it (spec native.md, "Codes").
func (e *RelayError) Final() bool {
	switch e.Code {
	case frame.CodeNotAuthenticated, frame.CodeBadSignature, frame.CodeSpoofedSender,
		frame.CodeDenied, frame.CodeReplaced:
		return true
	}
	return false
}
