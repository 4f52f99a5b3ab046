package relay

import (
	"errors"
	"io"
	"net"

	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// A Refusal is an error that can be reported to an untrusted peer, as a code and a fixed
// sentence. A hook of the [Policy] returns it as a pointer. Only Code is required:
//
//	Code       Code           why the peer is refused, such as CodeDenied
//	Reason     string         a fixed sentence of at most 123 bytes; defaults to the name of Code
//	Close      uint16         the WebSocket close code; if zero, it is derived from Code
//	RetryAfter time.Duration  the suggested delay before a retry; zero if unspecified
//	Err        error          the underlying error, which is logged but never sent
type Refusal = msg.Refusal

// A Code is the reason for a refusal. Numbers and names are defined in docs/spec/native.md.
// Each dialect maps them to its own wire format.
type Code = msg.Code

// Codes.
const (
	CodeNone               = msg.CodeNone
	CodeMalformed          = msg.CodeMalformed
	CodeUnsupportedVersion = msg.CodeUnsupportedVersion
	CodeNotAuthenticated   = msg.CodeNotAuthenticated
	CodeBadSignature       = msg.CodeBadSignature
	CodeSpoofedSender      = msg.CodeSpoofedSender
	CodeTooLarge           = msg.CodeTooLarge
	CodeRateLimited        = msg.CodeRateLimited
	CodeOverloaded         = msg.CodeOverloaded
	CodeQuota              = msg.CodeQuota
	CodeInboxFull          = msg.CodeInboxFull
	CodeStorageFull        = msg.CodeStorageFull
	CodeNotHere            = msg.CodeNotHere
	CodeNotInRoom          = msg.CodeNotInRoom
	CodeInvalidTopic       = msg.CodeInvalidTopic
	CodeInvalidFilter      = msg.CodeInvalidFilter
	CodeRetainedFull       = msg.CodeRetainedFull
	CodeDenied             = msg.CodeDenied
	CodeReplaced           = msg.CodeReplaced
	CodeGoingAway          = msg.CodeGoingAway
	CodeHopLimit           = msg.CodeHopLimit
	CodeNotFound           = msg.CodeNotFound
	CodeUnknownVerb        = msg.CodeUnknownVerb
	CodeExpired            = msg.CodeExpired
	CodeInternal           = msg.CodeInternal
)

// closeCode returns the WebSocket close code for a connection that is ended with r.
func closeCode(r *Refusal) uint16 {
	if r.Close != 0 {
		return r.Close
	}
	switch r.Code {
	case CodeNone:
		return transport.CloseNormal
	case CodeMalformed, CodeUnsupportedVersion:
		return transport.CloseProtocol
	case CodeNotAuthenticated, CodeBadSignature, CodeSpoofedSender, CodeDenied, CodeReplaced:
		return transport.ClosePolicy
	case CodeTooLarge:
		return transport.CloseTooLarge
	case CodeRateLimited, CodeOverloaded, CodeQuota:
		return transport.CloseTryLater
	case CodeGoingAway:
		return transport.CloseGoingAway
	}
	return transport.CloseInternal
}

// AsRefusal returns the Refusal in err's chain. If there is none, it wraps err in one: with
// CodeNone if err is nil or the peer disconnected, and otherwise with CodeInternal, which
// reveals nothing to the peer. It never returns nil.
func AsRefusal(err error) *Refusal {
	var r *Refusal
	if errors.As(err, &r) {
		if r == nil { // a nil pointer in an error is no nil error
			return &Refusal{Code: CodeInternal}
		}
		return r
	}
	if err == nil || errors.Is(err, errPeerGone) {
		return &Refusal{Code: CodeNone, Reason: "closed", Err: err}
	}
	return &Refusal{Code: CodeInternal, Err: err}
}

// errPeerGone marks the end of a connection that was no decision of ours.
var errPeerGone = errors.New("peer gone")

// peerGone marks an error of a connection as an ordinary disconnect.
func peerGone(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return errPeerGone
	}
	return errors.Join(errPeerGone, err)
}
