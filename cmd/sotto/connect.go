package main

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/tunnel"
)

func connectCommand() *cli.Command {
	listen := cli.String("listen", "", "accept connections at this loopback `[HOST:]PORT` instead of using standard input and output").NoEnv() // SOTTO_LISTEN belongs to serve
	return &cli.Command{
		Name:      "connect",
		Summary:   "connect to a service that a key exposes",
		ArgsUsage: "KEY SERVICE",
		Examples: []cli.Example{
			{Comment: "Forward local port 8000 to the service web of the user whose address is $KEY.", Line: `sotto connect "$KEY" web --listen 8000`},
			{Comment: "Log in through their service ssh.", Line: `ssh -o ProxyCommand="sotto connect $KEY ssh" user@box`},
		},
		Description: "Connects to the SERVICE that the user KEY offers with sotto expose, and joins it to standard input\n" +
			"and output. KEY is a contact's name, an address or a pairing string. It exits with 0 when both directions\n" +
			"have ended and the peer has received everything.\n\n" +
			"With --listen it forwards each connection to a local port, until it is\n" +
			"interrupted. Every user of this machine can connect to that port.",
		Flags:  tunnelFlags(listen),
		Action: cli.Do(parseConnect, tunnel.Connect),
	}
}

func parseConnect(cmd *cli.Context) (*tunnel.ConnectOptions, error) {
	if cmd.NArg() != 2 {
		return nil, errors.New("connect requires two arguments, KEY and SERVICE; for a local port, use --listen PORT")
	}
	contacts := book(cmd)
	peer, err := contacts.Resolve(cmd.Args().First())
	if err != nil {
		if _, second := contacts.Resolve(cmd.Args().Get(1)); second == nil {
			return nil, errors.New("KEY must come before SERVICE, as in sotto connect KEY ssh")
		}
		return nil, fmt.Errorf("KEY: %w", err)
	}
	o := &tunnel.ConnectOptions{Peer: peer.Key, PeerName: peer.Name}
	if cmd.IsSet("listen") {
		if o.Listen, err = tunnel.ParseLoopback(cmd.String("listen")); err != nil {
			return nil, err
		}
	}
	a, _, err := parseAccountFor(cmd, peer)
	if err != nil {
		return nil, err
	}
	o.Options, err = parseTunnel(cmd, a, cmd.Args().Get(1))
	return o, err
}
