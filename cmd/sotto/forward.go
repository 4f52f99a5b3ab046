package main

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

	"github.com/urfave/cli/v3"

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
	maxLocalConnections = 4 * maxTunnelConnections

	// How long a new connection waits for a peer that is reported to be offline. After a restart of the
	// relay, sotto expose needs up to tunnelBackoff to return.
	stdioDialWait  = 10 * time.Second
	listenDialWait = 20 * time.Second

	acceptRetry = time.Second
)

func (p *program) connectCommand() *cli.Command {
	listen := p.stringFlag("listen", "", "accept connections at this loopback `[HOST:]PORT` instead of using standard input and output")
	listen.Sources = cli.ValueSourceChain{} // SOTTO_LISTEN belongs to serve
	return &cli.Command{
		Name:      "connect",
		Usage:     "connect to a service that a key exposes",
		ArgsUsage: "KEY SERVICE",
		Description: "Opens a channel to the SERVICE of KEY (see sotto expose), and joins it to standard input\n" +
			"and output. KEY is an address or a pairing string. It exits with 0 when both directions\n" +
			"have ended and the peer has received everything.\n\n" +
			"   ssh -o ProxyCommand='sotto connect KEY ssh' user@name\n\n" +
			"With --listen it opens a channel for each connection to a local port, until it is\n" +
			"interrupted. Every user of this machine can connect to that port.\n\n" +
			"   sotto connect KEY web --listen 8000",
		Flags: p.tunnelFlags(listen),
		Action: func(ctx context.Context, cmd *cli.Command) error {
			f, err := p.parseConnect(cmd)
			if err != nil {
				return usage(ctx, cmd, err, true)
			}
			if f.listen.IsValid() {
				return failed(f.runListener(ctx))
			}
			return failed(f.runStdio(ctx))
		},
	}
}

// A forwarder holds the arguments of connect.
type forwarder struct {
	*tunnel
	peer   crypto.PublicKey
	listen netip.AddrPort // zero for standard input and output
}

func (p *program) parseConnect(cmd *cli.Command) (*forwarder, error) {
	if cmd.NArg() != 2 {
		return nil, errors.New("connect requires two arguments, KEY and SERVICE; for a local port, use --listen PORT")
	}
	peer, pairing, err := parseContact(cmd.Args().First())
	if err != nil {
		if _, _, second := parseContact(cmd.Args().Get(1)); second == nil {
			return nil, errors.New("KEY must come before SERVICE, as in sotto connect KEY ssh")
		}
		return nil, fmt.Errorf("KEY: %w", err)
	}
	f := &forwarder{peer: peer}
	if cmd.IsSet("listen") {
		if f.listen, err = parseLoopback(cmd.String("listen")); err != nil {
			return nil, err
		}
	}
	a, _, err := p.parseAccountFor(cmd, pairing)
	if err != nil {
		return nil, err
	}
	f.tunnel, err = parseTunnel(cmd, a, cmd.Args().Get(1))
	return f, err
}

// parseLoopback reads the value of --listen. It resolves no names, which could lead anywhere.
func parseLoopback(s string) (netip.AddrPort, error) {
	host, port, ok := parseHostPort(s, "localhost")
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

// runStdio joins one channel to standard input and output.
func (f *forwarder) runStdio(interrupt context.Context) error {
	interrupt, stop := untilHangUp(interrupt, hangUpDelay)
	defer stop()
	ctx, cancel := context.WithCancelCause(interrupt)
	defer cancel(nil)
	login := time.AfterFunc(f.timeout, func() { cancel(context.DeadlineExceeded) })
	c, hangUp, err := f.connect(ctx, cancel, func(err error) bool { return f.worthRetrying(err, false) }, false)
	login.Stop()
	if err != nil {
		return err
	}
	defer hangUp()
	mux := f.newMux(c, stdioDialWait)
	defer mux.Close()
	ch, err := mux.Dial(ctx, f.peer, f.service)
	if err == nil {
		err = splice(ctx, ch, newStdio(f.p.stdin, f.p.screen), f.timeout)
	}
	return f.explainConnect(ctx, c, err)
}

// runListener opens a channel for each connection to the local port.
func (f *forwarder) runListener(interrupt context.Context) error {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(f.listen))
	if err != nil {
		return fmt.Errorf("%w; choose another port for --listen, or 0 for any free one", err)
	}
	defer l.Close()
	interrupt, stop := untilHangUp(interrupt, 0)
	defer stop()
	return f.patiently(interrupt, func(ctx context.Context, c *client.Client) error {
		if relay, err := c.Capabilities(ctx); err == nil && !slices.Contains(relay.Features, "channels") {
			return f.explainChannel(ctx, channel.ErrUnsupported)
		}
		if err := f.announce(l.Addr()); err != nil {
			return err
		}
		return f.serve(ctx, c, l)
	})
}

// serve accepts connections until ctx is done, or the client has ended.
func (f *forwarder) serve(interrupt context.Context, c *client.Client, l *net.TCPListener) error {
	mux := f.newMux(c, listenDialWait)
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
	slots, places := make(chan struct{}, maxLocalConnections), make(chan struct{}, maxTunnelConnections)
	for ctx.Err() == nil {
		conn, err := l.AcceptTCP()
		if err != nil {
			if ctx.Err() == nil { // such as a lack of file descriptors, which passes
				f.p.complain("cannot accept a connection, retrying: %v", err)
				time.Sleep(acceptRetry)
			}
			continue
		}
		local := newTCPStream(conn)
		slots <- struct{}{}
		connections.Go(func() {
			defer func() { <-slots }()
			defer conn.Close()
			err := f.forward(ctx, mux, local, places)
			if err != nil && ctx.Err() == nil && c.Err() == nil {
				f.p.complain("connection from %v: %v", conn.RemoteAddr(), f.explainConnect(ctx, c, err))
			}
		})
	}
	connections.Wait()
	return f.explain(interrupt, c.Err())
}

// forward waits for one of the places, in the order of arrival, and then joins local to a new channel.
func (f *forwarder) forward(ctx context.Context, mux *channel.Mux, local *tcpStream, places chan struct{}) error {
	select {
	case places <- struct{}{}:
		defer func() { <-places }()
	case <-time.After(f.timeout):
		return localError{fmt.Errorf("sotto connect stayed at its limit of %d open connections for all of --timeout; close some, or run another sotto connect", cap(places))}
	case <-ctx.Done():
		return ctx.Err()
	}
	ch, err := mux.Dial(ctx, f.peer, f.service)
	if err != nil {
		return err
	}
	return local.splice(ctx, ch, f.timeout)
}

// explainConnect is explainChannel with the remedies that a dialer has.
func (f *forwarder) explainConnect(ctx context.Context, c *client.Client, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, channel.ErrNotHere):
		return fmt.Errorf("%.8v is offline or does not expose %q at %s; check that sotto expose is running there, with that name and relay", f.peer, f.service, f.address)
	case errors.Is(err, channel.ErrRefused):
		return fmt.Errorf("%.8v does not allow you to use %q; its sotto expose needs --allow %v", f.peer, f.service, c.Pairing().Key)
	case errors.Is(err, errAbortedAtOnce):
		return fmt.Errorf("%w; its sotto expose was stopped, or cannot reach the target of %q, as its output would show", err, f.service)
	}
	return f.explainChannel(ctx, err)
}

func (f *forwarder) announce(local net.Addr) error {
	if f.json {
		return writeJSON(f.p.stdout, struct {
			Listen  string `json:"listen"`
			Address string `json:"address"`
			Service string `json:"service"`
		}{local.String(), f.peer.String(), f.service})
	}
	_, err := fmt.Fprintf(f.p.stdout, "forwarding %v to %s at %.8v (%s)\n", local, printable(f.service), f.peer, f.peer.Fingerprint())
	return err
}
