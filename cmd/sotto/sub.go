package main

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
)

func subCommand() *cli.Command {
	return &cli.Command{
		Name:      "sub",
		Summary:   "subscribe to topics",
		ArgsUsage: "FILTER…",
		Examples: []cli.Example{
			{Comment: "Print everything that is published below home/.", Line: `sotto sub "home/#"`},
			{Comment: "Print one value as JSON, and exit.", Line: "sotto sub home/temperature --count 1 --json"},
		},
		Description: "Prints the retained values of the matching topics, then new publications until it is\n" +
			"interrupted. In a FILTER, + matches any one level (a/+/c) and a final # any number of\n" +
			"levels (a/#). A publication that matches several filters is printed once for each.\n\n" +
			"Each publication begins with the publisher's name or shortened address, and\n" +
			"the topic. Control characters are escaped and continuation lines are indented.\n" +
			"Publications are not stored for offline or slow subscribers; a line that begins with\n" +
			"'gap' marks where some may be missing.",
		Flags: clientFlags(
			cli.Int("count", 0, "exit after this `NUMBER` of publications (default: no limit)"),
		),
		Action: cli.Do(parseSub, mail.Subscribe),
	}
}

func parseSub(cmd *cli.Context) (*mail.SubOptions, error) {
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o := &mail.SubOptions{Account: a, Book: book(cmd), Filters: cmd.Args().Slice(), Count: cmd.Int("count"), JSON: cmd.Bool("json")}
	if len(o.Filters) == 0 {
		return nil, errors.New("FILTER is missing: give the topics to subscribe to, or '#' for all")
	}
	for _, f := range o.Filters {
		if !isName(f) || !anyLength.ValidFilter(f) {
			return nil, fmt.Errorf("invalid filter %q: + and # must each be a whole level, and # must be the last", f)
		}
	}
	if o.Count < 0 {
		return nil, fmt.Errorf("invalid --count %d: it must not be negative", o.Count)
	}
	return o, nil
}
