package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/internal/input"
)

// runGroup is the action of a command that only has subcommands. It runs when none of them matched,
// and handles "help [COMMAND]". The library's help command is not used, because it would also take
// the word from "sotto chat help".
func runGroup(ctx context.Context, cmd *cli.Command) error {
	switch name := cmd.Args().First(); {
	case input.Word(name) == "help":
		return showHelp(ctx, cmd, cmd.Args().Tail())
	case input.Word(name) == "version" && cmd == cmd.Root():
		cli.ShowVersion(cmd)
		return nil
	default:
		return unknownCommand(cmd, name)
	}
}

func showHelp(ctx context.Context, cmd *cli.Command, names []string) error {
	for _, name := range names {
		if name == "help" || len(cmd.Commands) == 0 {
			break
		}
		sub := cmd.Command(input.Word(name))
		if sub == nil {
			return unknownCommand(cmd, name)
		}
		cmd = sub
	}
	if cmd == cmd.Root() {
		return cli.ShowRootCommandHelp(cmd)
	}
	return cli.ShowCommandHelp(ctx, cmd.Lineage()[1], cmd.Name)
}

func unknownCommand(parent *cli.Command, name string) error {
	var names []string
	for _, cmd := range parent.Commands {
		names = append(names, cmd.Name)
	}
	problem := "a command is missing"
	if name != "" {
		problem = fmt.Sprintf("there is no command %q", name)
	}
	return fmt.Errorf("%s: the commands are %s; see %s --help", problem, strings.Join(names, ", "), parent.FullName())
}

// usage adds to a usage error where to find help, and the closest match for an unknown flag.
func usage(_ context.Context, cmd *cli.Command, err error, _ bool) error {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		var names []string
		for _, f := range slices.Concat(cmd.Flags, cmd.VisiblePersistentFlags()) {
			names = append(names, f.Names()[0])
		}
		err = fmt.Errorf("%w; the closest match is --%s", err, nearest(input.Word(name), names))
	}
	return fmt.Errorf("%s; see %s --help", strings.Replace(err.Error(), " for flag -", " for --", 1), cmd.FullName())
}
