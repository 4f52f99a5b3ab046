package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

const (
	maxServiceName = 255

	// tunnelBackoff is the longest wait before a reconnect. Somebody may be typing at the other end.
	tunnelBackoff = 5 * time.Second

	// maxTunnelConnections is how many connections a connect --listen has open at once. An expose has room
	// for more, because those of a connect that was killed stay until --timeout.
	maxTunnelConnections = 512
	maxExposedPerKey     = 2 * maxTunnelConnections
	maxExposed           = 4 * maxTunnelConnections
)

// A tunnel holds the arguments that expose and connect have in common.
type tunnel struct {
	*account
	service string
	json    bool
	timeout time.Duration
}

func (p *program) tunnelFlags(own cli.Flag) []cli.Flag {
	return append(append([]cli.Flag{own}, p.clientFlags()...),
		p.durationFlag("timeout", 2*time.Minute, "give up on a connection after this `TIME` without an answer from the peer"))
}

func parseTunnel(cmd *cli.Command, a *account, service string) (t *tunnel, err error) {
	if !isName(service) || len(service) > maxServiceName {
		return nil, fmt.Errorf("SERVICE must be a name of 1 to %d bytes in UTF-8, such as ssh", maxServiceName)
	}
	t = &tunnel{account: a, service: service, json: cmd.Bool("json")}
	t.timeout, err = timeout(cmd)
	a.backoffMax = min(max(t.timeout/6, time.Second), tunnelBackoff)
	return t, err
}

// parseHostPort reads HOST:PORT, or a bare port of defaultHost.
func parseHostPort(s, defaultHost string) (host string, port uint16, ok bool) {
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

// newMux returns a Mux whose dials wait for an absent peer for up to dialWait.
func (t *tunnel) newMux(c *client.Client, dialWait time.Duration) *channel.Mux {
	return channel.New(c, &channel.Options{
		Timeout: t.timeout, DialWait: min(dialWait, t.timeout), MaxChannels: maxExposed, MaxChannelsPerPeer: maxExposedPerKey,
	})
}

// untilHangUp returns a context that also ends, after delay, when the process gets SIGHUP. Until stop
// is called, neither that signal nor SIGPIPE kills the process, which would leave its peers waiting.
func untilHangUp(ctx context.Context, delay time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	hangUps, brokenPipes := make(chan os.Signal, 1), make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signal.Notify(hangUps, syscall.SIGHUP)
	}
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	go func() {
		select {
		case <-hangUps:
			time.AfterFunc(delay, func() { cancel(nil) })
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		signal.Stop(hangUps)
		signal.Stop(brokenPipes)
		cancel(nil)
	}
}

// explainChannel says what an error of a channel, or of the client below it, means for the user.
func (t *tunnel) explainChannel(ctx context.Context, err error) error {
	if local, ok := errors.AsType[localError](err); ok {
		return local
	}
	refused, _ := errors.AsType[*client.RefusedError](err)
	switch lost := t.link.status().lost; {
	case errors.Is(err, channel.ErrUnsupported):
		return fmt.Errorf("the relay at %s does not support channels; use another relay, or ask its operator to upgrade", t.address)
	case errors.Is(err, channel.ErrBusy):
		return fmt.Errorf("the peer stayed at its limit of connections for all of --timeout (sotto expose allows %d per key and %d in all); close some, or raise --timeout", maxExposedPerKey, maxExposed)
	case errors.Is(err, channel.ErrRestarted):
		return errors.New("the peer has restarted and lost the connection, so the data may be incomplete; connect again")
	case errors.Is(err, channel.ErrTimeout) && lost != nil:
		return fmt.Errorf("no connection to %s within --timeout: %w; check the relay with sotto doctor", t.address, lost)
	case errors.Is(err, channel.ErrTimeout):
		return errors.New("the peer has not answered within --timeout; it may have lost its connection to the relay")
	case errors.Is(err, channel.ErrAborted), errors.Is(err, errAbortedAtOnce):
		return errors.New("the peer aborted the connection, so the data may be incomplete")
	case errors.Is(err, channel.ErrPeerClosed):
		return errors.New("the peer closed the connection before it had received everything")
	case refused != nil && refused.Code == frame.CodeDenied:
		return fmt.Errorf("the relay at %s has refused the connection: the peer has blocked you, or the relay's policy forbids it", t.address)
	}
	if wrapped, ok := errors.AsType[*net.OpError](err); ok && wrapped.Net == (channel.Addr{}).Network() {
		err = wrapped.Err // explain would take it for a failure to reach the relay
	}
	return t.explain(ctx, err)
}
