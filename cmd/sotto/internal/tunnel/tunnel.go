// Package tunnel implements sotto expose and sotto connect, which carry TCP connections or standard
// input and output over end-to-end encrypted channels.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

const (
	MaxServiceName = 255

	// MaxBackoff is the longest wait before a reconnect. Somebody may be typing at the other end.
	MaxBackoff = 5 * time.Second

	// MaxConnections is how many connections a connect --listen has open at once. An expose has room
	// for more, because those of a connect that was killed stay until --timeout.
	MaxConnections   = 512
	maxExposedPerKey = 2 * MaxConnections
	maxExposed       = 4 * MaxConnections
)

// Options holds the arguments that expose and connect have in common.
type Options struct {
	*account.Account
	Service string
	JSON    bool
	Timeout time.Duration
}

// ParseHostPort reads HOST:PORT, or a bare port of defaultHost.
func ParseHostPort(s, defaultHost string) (host string, port uint16, ok bool) {
	host, digits := defaultHost, input.Unquote(s)
	if strings.Contains(digits, ":") {
		var err error
		if host, digits, err = net.SplitHostPort(digits); err != nil {
			return "", 0, false
		}
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	return host, uint16(n), err == nil && !strings.ContainsAny(host, "/@ ")
}

// newMux returns a Mux whose dials wait for an absent peer for up to dialWait. direct may be nil.
func (o *Options) newMux(c *client.Client, dialWait time.Duration, direct *channel.Direct) *channel.Mux {
	return channel.New(c, &channel.Options{
		Timeout: o.Timeout, DialWait: min(dialWait, o.Timeout), MaxChannels: maxExposed, MaxChannelsPerPeer: maxExposedPerKey,
		Direct: direct,
	})
}

// explainChannel says what an error of a channel, or of the client below it, means for the user.
func (o *Options) explainChannel(ctx context.Context, err error) error {
	if local, ok := errors.AsType[localError](err); ok {
		return local
	}
	refused, _ := errors.AsType[*client.RefusedError](err)
	switch lost := o.Status().Lost; {
	case errors.Is(err, channel.ErrUnsupported):
		return fmt.Errorf("the relay at %s offers no channels to this login; use another relay", o.Address)
	case errors.Is(err, channel.ErrBusy):
		return fmt.Errorf("the peer stayed at its limit of connections for all of --timeout (sotto expose allows %d per key and %d in all); close some, or raise --timeout", maxExposedPerKey, maxExposed)
	case errors.Is(err, channel.ErrRestarted):
		return errors.New("the peer has restarted and lost the connection, so the data may be incomplete; connect again")
	case errors.Is(err, channel.ErrTimeout) && lost != nil:
		return fmt.Errorf("no connection to %s within --timeout: %w; check the relay with sotto doctor", o.Address, lost)
	case errors.Is(err, channel.ErrTimeout):
		return errors.New("the peer has not answered within --timeout; it may have lost its connection to the relay")
	case errors.Is(err, channel.ErrAborted), errors.Is(err, errAbortedAtOnce):
		return errors.New("the peer aborted the connection, so the data may be incomplete")
	case errors.Is(err, channel.ErrPeerClosed):
		return errors.New("the peer closed the connection before it had received everything")
	case refused != nil && refused.Code == frame.CodeDenied:
		return fmt.Errorf("the relay at %s has refused the connection: the peer has blocked you, "+
			"or your token or the relay's policy forbids it", o.Address)
	}
	if wrapped, ok := errors.AsType[*net.OpError](err); ok && wrapped.Net == (channel.Addr{}).Network() {
		err = wrapped.Err // Explain would take it for a failure to reach the relay
	}
	return o.Explain(ctx, err)
}
