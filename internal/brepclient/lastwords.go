package brepclient

import (
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

const maxReason = 123 // as in a close frame

// sessionError returns what an ERROR or a GOAWAY says about the session; nil for
// other frames and for what is about a frame of ours, by its id.
func sessionError(f *frame.Brep) *brepconn.RelayError {
	if f.Type == frame.TypeGoAway {
		away, err := frame.DecodeGoAway(f.Payload)
		if err != nil {
			return nil
		}
		return &brepconn.RelayError{Code: frame.CodeGoingAway, RetryAfter: away.After, Other: away.Address}
	}
	if f.Type != frame.TypeError {
		return nil
	}
	e, err := frame.DecodeError(f.Flags, f.Payload)
	if err != nil || e.ID != [16]byte{} {
		return nil
	}
	if cause.Is(e.Code, e.Sentence, cause.ErrLoginTimeout) {
		e.Code = frame.CodeOverloaded // a timeout, which is not final
	}
	reason := e.Sentence[:min(len(e.Sentence), maxReason)]
	return &brepconn.RelayError{Code: e.Code, Reason: strings.ToValidUTF8(reason, "")}
}

// lastWords returns the reason for the end of a connection that reading failed
// with: what the last frame said, else the close code, else the error itself.
func lastWords(last *brepconn.RelayError, err error) error {
	if last != nil {
		return last
	}
	var ce *transport.CloseError
	if errors.As(err, &ce) {
		if code, ok := codeOfClose(ce); ok {
			return &brepconn.RelayError{Code: code, Reason: ce.Reason}
		}
	}
	return fmt.Errorf("brep: connection lost: %w", err)
}

// codeOfClose returns the code that the reason of a close names, else one that
// fits its close code.
func codeOfClose(ce *transport.CloseError) (frame.Code, bool) {
	if c := frame.CodeOf(ce.Reason); c != 0 {
		return c, true
	}
	switch ce.Code {
	case transport.CloseProtocol, transport.CloseUnsupported, transport.CloseInvalidUTF8:
		return frame.CodeMalformed, true
	case transport.ClosePolicy:
		return frame.CodeDenied, true
	case transport.CloseTooLarge:
		return frame.CodeTooLarge, true
	case transport.CloseGoingAway:
		return frame.CodeGoingAway, true
	case transport.CloseTryLater:
		return frame.CodeOverloaded, !cause.IsLostConnection(ce.Reason)
	case transport.CloseInternal:
		return frame.CodeInternal, true
	}
	return 0, false
}

// closeCode is what a client closes the connection with because of err.
func closeCode(err error) uint16 {
	var he *handshake.Error
	switch {
	case errors.As(err, &he) && he.Code != frame.CodeMalformed:
		return transport.ClosePolicy
	case errors.As(err, &he), errors.Is(err, frame.ErrMalformed), errors.Is(err, frame.ErrVersion),
		errors.Is(err, errHandshakeAgain), errors.Is(err, errNotLegacy):
		return transport.CloseProtocol
	case errors.Is(err, errText):
		return transport.CloseUnsupported
	}
	return transport.CloseNormal
}
