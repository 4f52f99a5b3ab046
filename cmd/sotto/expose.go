package main

import (
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/tunnel"
)

func exposeCommand() *cli.Command {
	return &cli.Command{
		Name:      "expose",
		Summary:   "let chosen keys reach a TCP port through the relay",
		ArgsUsage: "SERVICE HOST:PORT",
		Examples: []cli.Example{
			{Comment: "Let the user whose address is $KEY reach this machine's SSH server.", Line: `sotto expose ssh localhost:22 --allow "$KEY"`},
		},
		Description: "When an allowed user connects to SERVICE, a name that you choose, this forwards the connection to\n" +
			"HOST:PORT. A bare port is on localhost. The other side runs sotto connect, and cannot\n" +
			"choose another target. Traffic is encrypted end to end, and without --direct no port is opened here.\n" +
			"It runs until it is interrupted, and reconnects whenever the relay is lost.",
		Flags:  tunnelFlags(cli.List("allow", nil, "accept connections from `WHO`: a contact's name, an address or a pairing string; required, and may be repeated")),
		Action: cli.Do(parseExpose, tunnel.Expose),
	}
}

func parseExpose(cmd *cli.Context) (*tunnel.ExposeOptions, error) {
	if cmd.NArg() != 2 {
		return nil, errors.New("expose requires two arguments, SERVICE and HOST:PORT, and one --allow for each key")
	}
	host, port, ok := tunnel.ParseHostPort(cmd.Args().Get(1), "localhost")
	if !ok || port == 0 {
		return nil, errors.New("the target must be HOST:PORT or a port from 1 to 65535, as in sotto expose ssh localhost:22")
	}
	if host == "" {
		host = "localhost"
	}
	o := &tunnel.ExposeOptions{Book: book(cmd), Target: net.JoinHostPort(host, strconv.Itoa(int(port)))}
	for i, text := range cmd.StringSlice("allow") {
		peer, err := o.Book.Resolve(text)
		if err != nil {
			return nil, fmt.Errorf("--allow, key %d: %w", i+1, err)
		}
		o.Allowed = append(o.Allowed, peer.Key)
	}
	if len(o.Allowed) == 0 {
		return nil, errors.New("--allow is required: give the address that sotto id prints for each user who may connect")
	}
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o.Options, err = parseTunnel(cmd, a, cmd.Args().First())
	return o, err
}
