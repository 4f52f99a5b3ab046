package channel

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

// The errors of this package, which may be wrapped. Using something that was closed yields
// net.ErrClosed. Once the client has ended, the error is that of client.Client.Err.
var (
	// ErrUnsupported means that the relay offers the session no channels, for example because the session uses
	// handshake v1 or was admitted by an invitation's pass.
	ErrUnsupported = endpoint.ErrUnsupported

	// ErrNotHere means that, according to the relay, the peer is offline or not listening for the
	// service. Other refusals by a relay are a *client.RefusedError.
	ErrNotHere = errors.New("channel: the peer is offline or is not listening for this service")

	// ErrRefused means that the listener does not allow our key.
	ErrRefused = errors.New("channel: the listener does not allow this key")

	// ErrBusy means that either side has reached its limit of channels or running calls.
	ErrBusy = errors.New("channel: too many channels or calls")

	// ErrTimeout means that the peer has not answered for Options.Timeout, or reported that we had not.
	ErrTimeout = errors.New("channel: the peer has stopped answering")

	// ErrAborted means that the peer has aborted the channel, or that it violated the protocol.
	ErrAborted = errors.New("channel: aborted")

	// ErrRestarted means that the listener has restarted, and has stated that it does not know the
	// channel. It wraps ErrAborted.
	ErrRestarted = fmt.Errorf("%w: the listener has restarted; dial again", ErrAborted)

	// ErrPeerClosed means that the peer has closed the channel, and reads no more messages.
	ErrPeerClosed = errors.New("channel: closed by the peer")

	// ErrTooLarge means that a message exceeds MaxMessage, or a request MaxCallBody. Nothing was sent.
	ErrTooLarge = errors.New("channel: message too large")
)

// Unless it is a [*RemoteError], an error of [Mux.Call] wraps one of these, and also its cause.
var (
	// ErrNotDelivered means that the handler has not run and never will, so it is safe to try again.
	ErrNotDelivered = errors.New("channel: call not delivered")

	// ErrOutcomeUnknown means that the request was sent but not answered. The handler may have run, or
	// may still run. It is the same error as [client.ErrOutcomeUnknown].
	ErrOutcomeUnknown = client.ErrOutcomeUnknown
)

// A RemoteError is an error that the handler of a call returned.
type RemoteError struct {
	Message string // at most 1,024 bytes, chosen by the peer
}

func (e *RemoteError) Error() string { return fmt.Sprintf("channel: remote error: %q", e.Message) }

var (
	errViolation    = fmt.Errorf("%w: protocol violation", ErrAborted)
	errGoingAway    = fmt.Errorf("%w: it is shutting down", ErrNotHere)
	errListenerBusy = fmt.Errorf("%w: the listener has reached its Options.MaxChannels or MaxChannelsPerPeer; close some channels, or try again later", ErrBusy)
	errHandlerBusy  = fmt.Errorf("%w: the listener has reached its limit of running calls (%d with %d MiB of requests per peer, %d with %d MiB in all); try again when some have ended",
		ErrBusy, maxRunningCallsPerPeer, maxRunningBytesPerPeer>>20, maxRunningCalls, maxRunningBytes>>20)
)

// reasonError returns the error for the end of a channel that we did not close.
func reasonError(reason protocol.Reason) error {
	switch reason {
	case protocol.Closed:
		return ErrPeerClosed
	case protocol.Violation:
		return errViolation
	case protocol.Busy:
		return errListenerBusy
	case protocol.Timeout:
		return ErrTimeout
	}
	return fmt.Errorf("%w by the peer", ErrAborted)
}
