package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

const (
	// hangUpDelay is how long connect continues after SIGHUP. ssh sends that signal as it exits, when its
	// last bytes are still in the pipe.
	hangUpDelay = 2 * time.Second

	// maxLocalConnections bounds the accepted connections to --listen, including those that wait for
	// their turn. Further ones wait in the kernel.
	maxLocalConnections = 4 * MaxConnections

	// How long a new connection waits for a peer that is reported to be offline. After a restart of the
	// relay, sotto expose needs up to MaxBackoff to return.
	stdioDialWait  = 10 * time.Second
	listenDialWait = 20 * time.Second

	acceptRetry = time.Second
)

// ConnectOptions holds the arguments of sotto connect.
type ConnectOptions struct {
	*Options
	Peer     crypto.PublicKey
	PeerName string         // empty unless the peer was given by name
	Listen   netip.AddrPort // zero for standard input and output
}

// ParseLoopback reads the value of --listen. It resolves no names, which could lead anywhere.
func ParseLoopback(s string) (netip.AddrPort, error) {
	host, port, ok := ParseHostPort(s, "localhost")
	if !ok {
		return netip.AddrPort{}, errors.New("--listen must be a port up to 65535, or HOST:PORT such as 127.0.0.1:8000")
	}
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	ip, err := netip.ParseAddr(host)
	if err != nil || !ip.IsLoopback() {
		return netip.AddrPort{}, fmt.Errorf("--listen %s is not a loopback address, so others could connect with your identity; use --listen %d", s, port)
	}
	return netip.AddrPortFrom(ip.Unmap(), port), nil
}

// Connect joins a peer's service to a local port, or to standard input and output.
func Connect(ctx context.Context, o *ConnectOptions) error {
	return o.RunWithFallback(func(a *account.Account) error {
		o.Account = a
		if o.Listen.IsValid() {
			return o.runListener(ctx)
		}
		return o.runStdio(ctx)
	})
}

func (o *ConnectOptions) directPaths() *channel.Direct {
	return o.DirectPaths(channel.Allow(o.Peer), func(crypto.PublicKey) account.Contact { return o.Addressee })
}

// runStdio joins one channel to standard input and output.
func (o *ConnectOptions) runStdio(interrupt context.Context) error {
	o.Console.MayBeRaw = true
	interrupt, stop := o.Console.UntilHangUp(interrupt, hangUpDelay)
	defer stop()
	ctx, cancel := context.WithCancelCause(interrupt)
	defer cancel(nil)
	login := time.AfterFunc(o.Timeout, func() { cancel(context.DeadlineExceeded) })
	c, closeClient, err := o.Connect(ctx, cancel, func(err error) bool { return o.WorthRetrying(err, false) }, false)
	login.Stop()
	if err != nil {
		return err
	}
	defer closeClient()
	if err := o.CheckFallback(ctx, c); err != nil {
		return o.Explain(ctx, err)
	}
	mux := o.newMux(c, stdioDialWait, o.directPaths())
	defer mux.Close()
	ch, err := mux.Dial(ctx, o.Peer, o.Service)
	if err == nil {
		err = splice(ctx, ch, newStdio(ctx, o.Console), o.Timeout)
	}
	return o.explainConnect(ctx, c, err)
}

// runListener opens a channel for each connection to the local port.
func (o *ConnectOptions) runListener(interrupt context.Context) error {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(o.Listen))
	if err != nil {
		return fmt.Errorf("%w; choose another port for --listen, or 0 for any free one", err)
	}
	defer l.Close()
	interrupt, stop := o.Console.UntilHangUp(interrupt, 0)
	defer stop()
	return o.RunUntilInterrupted(interrupt, func(ctx context.Context, c *client.Client) error {
		if relay, err := c.Capabilities(ctx); err == nil && !slices.Contains(relay.Features, "channels") {
			return o.explainChannel(ctx, channel.ErrUnsupported)
		}
		if err := o.CheckFallback(ctx, c); err != nil {
			return o.Explain(ctx, err)
		}
		if err := o.announce(l.Addr()); err != nil {
			return err
		}
		return o.serve(ctx, c, l)
	})
}

// serve accepts connections until ctx is done, or the client has ended.
func (o *ConnectOptions) serve(interrupt context.Context, c *client.Client, l *net.TCPListener) error {
	mux := o.newMux(c, listenDialWait, o.directPaths())
	defer mux.Close()
	ctx, cancel := context.WithCancel(interrupt)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	var connections sync.WaitGroup
	connections.Go(func() {
		select {
		case <-c.Done():
			cancel()
		case <-ctx.Done():
		}
	})
	slots, places := make(chan struct{}, maxLocalConnections), make(chan struct{}, MaxConnections)
	for ctx.Err() == nil {
		conn, err := l.AcceptTCP()
		if err != nil {
			if ctx.Err() == nil { // such as a lack of file descriptors, which passes
				o.Console.Warnf("cannot accept a connection, retrying: %v", err)
				time.Sleep(acceptRetry)
			}
			continue
		}
		local := newTCPStream(conn)
		slots <- struct{}{}
		connections.Go(func() {
			defer func() { <-slots }()
			defer conn.Close()
			err := o.forward(ctx, mux, local, places)
			if err != nil && ctx.Err() == nil && c.Err() == nil {
				o.Console.Warnf("connection from %v: %v", conn.RemoteAddr(), o.explainConnect(ctx, c, err))
			}
		})
	}
	connections.Wait()
	return o.Explain(interrupt, c.Err())
}

// forward waits for one of the places, in the order of arrival, and then joins local to a new channel.
func (o *ConnectOptions) forward(ctx context.Context, mux *channel.Mux, local *tcpStream, places chan struct{}) error {
	select {
	case places <- struct{}{}:
		defer func() { <-places }()
	case <-time.After(o.Timeout):
		return localError{fmt.Errorf("sotto connect stayed at its limit of %d open connections for all of --timeout; close some, or run another sotto connect", cap(places))}
	case <-ctx.Done():
		return ctx.Err()
	}
	ch, err := mux.Dial(ctx, o.Peer, o.Service)
	if err != nil {
		return err
	}
	return local.splice(ctx, ch, o.Timeout)
}

// explainConnect is explainChannel with the remedies that a dialer has.
func (o *ConnectOptions) explainConnect(ctx context.Context, c *client.Client, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, channel.ErrNotHere):
		return fmt.Errorf("%s is offline or does not expose %q at %s; check that sotto expose is running there, with that name and relay", o.Who(o.Peer), o.Service, o.Address)
	case errors.Is(err, channel.ErrRefused):
		return fmt.Errorf("%s does not allow you to use %q; its sotto expose needs --allow %v", o.Who(o.Peer), o.Service, c.Key())
	case errors.Is(err, errAbortedAtOnce):
		return fmt.Errorf("%w; its sotto expose was stopped, or cannot reach the target of %q, as its output would show", err, o.Service)
	}
	return o.explainChannel(ctx, err)
}

func (o *ConnectOptions) announce(local net.Addr) error {
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, struct {
			Listen  string `json:"listen"`
			Address string `json:"address"`
			Service string `json:"service"`
			Contact string `json:"contact,omitempty"`
		}{local.String(), o.Peer.String(), o.Service, o.PeerName})
	}
	_, err := fmt.Fprintf(o.Console.Stdout, "forwarding %v to %s at %s\n", local, console.Printable(o.Service), account.Contact{Name: o.PeerName, Key: o.Peer}.Label())
	return err
}
