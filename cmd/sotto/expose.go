package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// targetTimeout limits the time to connect to the target.
const targetTimeout = 10 * time.Second

func (p *program) exposeCommand() *cli.Command {
	return &cli.Command{
		Name:      "expose",
		Usage:     "let chosen keys reach a TCP port through the relay",
		ArgsUsage: "SERVICE HOST:PORT",
		Description: "Joins each channel that an allowed key opens to SERVICE with a new TCP connection to\n" +
			"HOST:PORT. A bare port is on localhost. The other side runs sotto connect, and cannot\n" +
			"choose another target. Traffic is encrypted end to end, and no port is opened here.\n" +
			"It runs until it is interrupted, and reconnects whenever the relay is lost.\n\n" +
			"   sotto expose ssh localhost:22 --allow KEY",
		Flags: p.tunnelFlags(p.stringsFlag("allow", nil, "accept connections from this `KEY`, an address or a pairing string; required, and may be repeated")),
		Action: func(ctx context.Context, cmd *cli.Command) error {
			e, err := p.parseExpose(cmd)
			if err != nil {
				return usage(ctx, cmd, err, true)
			}
			ctx, stop := untilHangUp(ctx, 0)
			defer stop()
			return failed(e.patiently(ctx, e.serve))
		},
	}
}

// An exposure holds the arguments of expose.
type exposure struct {
	*tunnel
	target  string
	allowed []crypto.PublicKey
}

func (p *program) parseExpose(cmd *cli.Command) (*exposure, error) {
	if cmd.NArg() != 2 {
		return nil, errors.New("expose requires two arguments, SERVICE and HOST:PORT, and one --allow for each key")
	}
	host, port, ok := parseHostPort(cmd.Args().Get(1), "localhost")
	if !ok || port == 0 {
		return nil, errors.New("the target must be HOST:PORT or a port from 1 to 65535, as in sotto expose ssh localhost:22")
	}
	if host == "" {
		host = "localhost"
	}
	e := &exposure{target: net.JoinHostPort(host, strconv.Itoa(int(port)))}
	for i, text := range cmd.StringSlice("allow") {
		key, _, err := parseContact(text)
		if err != nil {
			return nil, fmt.Errorf("--allow, key %d: %w", i+1, err)
		}
		e.allowed = append(e.allowed, key)
	}
	if len(e.allowed) == 0 {
		return nil, errors.New("--allow is required: give the address that sotto id prints for each user who may connect")
	}
	a, err := p.parseAccount(cmd, "--relay", cmd.String("relay"))
	if err != nil {
		return nil, err
	}
	e.tunnel, err = parseTunnel(cmd, a, cmd.Args().First())
	return e, err
}

// serve accepts channels until ctx is done or the client has ended.
func (e *exposure) serve(ctx context.Context, c *client.Client) error {
	mux := e.newMux(c, 0)
	defer mux.Close()
	l, err := mux.Listen(ctx, e.service, e.allow())
	if err != nil {
		return e.explainChannel(ctx, err)
	}
	if err := e.announce(c.Pairing().Key); err != nil {
		return err
	}
	var connections sync.WaitGroup
	defer connections.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		ch, err := l.Accept(ctx)
		if err != nil {
			return e.explainChannel(ctx, err)
		}
		connections.Go(func() {
			if err := e.forward(ctx, ch); err != nil && ctx.Err() == nil {
				e.p.complain("connection from %.8v: %v", ch.Peer(), err)
			}
		})
	}
}

// allow returns the listener's check. It reports refusals, but strangers cannot flood the log.
func (e *exposure) allow() func(crypto.PublicKey) bool {
	allowed, reports := channel.Allow(e.allowed...), rate.NewLimiter(rate.Every(10*time.Second), 10)
	return func(key crypto.PublicKey) bool {
		ok := allowed(key)
		if !ok && reports.Allow() {
			e.p.complain("refused %.8v (%s); if you trust that key, add --allow %v", key, key.Fingerprint(), key)
		}
		return ok
	}
}

func (e *exposure) forward(ctx context.Context, ch *channel.Channel) error {
	conn, err := (&net.Dialer{Timeout: targetTimeout}).DialContext(ctx, "tcp", e.target)
	if err != nil {
		ch.Abort()
		return fmt.Errorf("cannot reach the target %s: %w", e.target, err)
	}
	if err := newTCPStream(conn.(*net.TCPConn)).splice(ctx, ch, e.timeout); err != nil {
		return e.explainChannel(ctx, err)
	}
	return nil
}

// announce tells the user that the service can be reached.
func (e *exposure) announce(me crypto.PublicKey) error {
	if e.json {
		return writeJSON(e.p.stdout, struct {
			Address string `json:"address"`
			Service string `json:"service"`
			Target  string `json:"target"`
		}{me.String(), e.service, e.target})
	}
	_, err := fmt.Fprintf(e.p.stdout, "exposing %s; allowed keys reach it with\n  sotto connect --relay %s %v %s\n",
		printable(e.target), shellWord(e.address), me, shellWord(e.service))
	return err
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// shellWord quotes s for a POSIX shell, if necessary.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(printable(s), "'", `'\''`) + "'"
}
