package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
)

func meshCommand() *cli.Command {
	flags := func(identity cli.Flag) []cli.Flag {
		return []cli.Flag{
			identity, relayFlag(), relayKeyFlag(), caFlag(), tokenFlag(), headerFlag(), cleartextTokenFlag(), knownRelaysFlag(),
			cli.Duration("timeout", 20*time.Second, "`TIME` to wait for the relay").Rare(),
			cli.Bool("json", "print JSON, one value per line"),
		}
	}
	return &cli.Command{
		Name:    "mesh",
		Summary: "ask a relay about other relays",
		Examples: []cli.Example{
			{Comment: "List the relays that the one on this machine is linked with.", Line: "sotto mesh peers"},
		},
		Description: "Uses a temporary identity unless one is given, and saves nothing. A relay's metrics\n" +
			"have more detail: see serve --metrics.",
		Commands: []*cli.Command{{
			Name: "peers", Summary: "list the relays that a relay is linked with",
			Examples: []cli.Example{
				{Comment: "List the links of a relay.", Line: "sotto mesh peers --relay ws://127.0.0.1:8080"},
			},
			Description: "Lists the key and address of each relay that is currently linked, and of the relay\n" +
				"itself if it runs with --advertise. Relays that advertise no address are omitted.",
			Flags:  flags(identityFlag("`FILE` of the identity to ask with, at a relay that admits only listed keys").NoEnv()),
			Action: cli.Do(parseMeshPeers, probe.MeshPeers),
		}, {
			Name: "find", Summary: "ask where a client is connected", ArgsUsage: "KEY",
			Examples: []cli.Example{
				{Comment: "As a relay's operator, find the user whose address is $KEY.", Line: `sotto mesh find "$KEY" --identity relay-data/identity`},
			},
			Description: "KEY is the client's address, or the name of a contact. With the relay's own identity\n" +
				"(serve --identity, or DIR/identity under --data), the relay also searches the other\n" +
				"relays, as it does for messages. Anyone else learns only about this relay, and only if\n" +
				"it runs with --presence-queries; otherwise the answer is always 'not found'.",
			Flags:  flags(identityFlag("`FILE` of the relay's own identity, to ask as its operator")),
			Action: cli.Do(parseMeshFind, probe.MeshFind),
		}},
	}
}

func parseMesh(cmd *cli.Context) (o *probe.MeshOptions, err error) {
	o = &probe.MeshOptions{JSON: cmd.Bool("json")}
	if o.Account, err = parseAccount(cmd); err != nil {
		return nil, err
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}

func parseMeshPeers(cmd *cli.Context) (*probe.MeshOptions, error) {
	o, err := parseMesh(cmd)
	if err == nil && cmd.Args().Present() {
		return nil, fmt.Errorf("mesh peers takes no arguments; remove %q", cmd.Args().First())
	}
	return o, err
}

func parseMeshFind(cmd *cli.Context) (*probe.MeshOptions, error) {
	o, err := parseMesh(cmd)
	if err != nil {
		return nil, err
	}
	if cmd.NArg() != 1 {
		return nil, errors.New("mesh find requires one argument, the KEY of a client")
	}
	wanted, err := book(cmd).Resolve(cmd.Args().First())
	if err != nil {
		return nil, fmt.Errorf("KEY: %w", err)
	}
	o.Wanted = wanted.Key
	return o, nil
}
