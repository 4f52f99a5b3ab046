package main

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/internal/input"
)

func deadCommand() *cli.Command {
	list := cli.Example{Comment: "Show the jobs that your workers have given up.", Line: "sotto dead list --identity worker.key"}
	revive := cli.Example{Comment: "Have the workers try them all again.", Line: "sotto dead revive --identity worker.key --all"}
	all := []cli.Flag{cli.Bool("all", "select all dead jobs, or with --from all jobs of that sender").NoEnv()}
	return &cli.Command{
		Name:     "dead",
		Summary:  "list, revive and delete the jobs that a pool has given up",
		Examples: []cli.Example{list, revive},
		Description: "A job is dead when it has used up its attempts, or when no worker can read it; see --pool\n" +
			"in sotto recv --help. It stays at the relay, still sealed. Run this command with the\n" +
			"workers' identity. They can keep running.",
		Flags: clientFlags(
			cli.String("from", "", "select only the jobs of this `KEY` or contact").Once().NoEnv(),
			timeoutFlag(),
		),
		Action: cli.Do(parseDeadList, mail.ListDead),
		Commands: []*cli.Command{{
			Name: "list", Aliases: []string{"ls"}, Summary: "list the dead jobs, with their IDs",
			Examples: []cli.Example{list},
			Action:   cli.Do(parseDeadList, mail.ListDead),
		}, {
			Name: "revive", Summary: "give dead jobs back to the pool, and reset their attempts", ArgsUsage: "[ID…]",
			Examples: []cli.Example{revive},
			Flags:    all,
			Action:   cli.Do(parseDeadChange, mail.ReviveDead),
		}, {
			Name: "delete", Aliases: []string{"rm"}, Summary: "delete dead jobs", ArgsUsage: "[ID…]",
			Examples: []cli.Example{
				{Comment: "Delete the dead jobs from the address $KEY.", Line: `sotto dead delete --all --from "$KEY"`},
			},
			Flags:  all,
			Action: cli.Do(parseDeadChange, mail.DeleteDead),
		}},
	}
}

func parseDeadList(cmd *cli.Context) (*mail.DeadOptions, error) {
	if cmd.Args().Present() {
		return nil, errors.New("dead list takes no arguments")
	}
	return parseDead(cmd)
}

func parseDeadChange(cmd *cli.Context) (*mail.DeadOptions, error) {
	if cmd.Args().Present() == cmd.Bool("all") {
		return nil, fmt.Errorf("dead %s requires either the IDs that sotto dead lists, or --all", cmd.Name)
	}
	return parseDead(cmd)
}

func parseDead(cmd *cli.Context) (o *mail.DeadOptions, err error) {
	o = &mail.DeadOptions{Book: book(cmd), JSON: cmd.Bool("json")}
	for _, arg := range cmd.Args().Slice() {
		id, err := hex.DecodeString(input.Word(arg))
		if err != nil || len(id) != 16 {
			return nil, fmt.Errorf("invalid ID %q: expected 32 hexadecimal digits, as sotto dead lists them", arg)
		}
		o.IDs = append(o.IDs, [16]byte(id))
	}
	if cmd.Given("from") {
		sender, err := o.Book.Resolve(cmd.String("from"))
		if err != nil {
			return nil, fmt.Errorf("--from: %w", err)
		}
		o.From = &sender.Key
	}
	if o.Account, err = parseAccount(cmd); err != nil {
		return nil, err
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}
