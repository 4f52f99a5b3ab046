package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	urfave "github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/internal/input"
)

// runGroup is the action of a command that only has subcommands. It runs when none of them matched,
// and handles "help [COMMAND]". The library's help command is not used, because it would also take
// the word from "sotto chat help".
func runGroup(_ context.Context, cmd *urfave.Command) error {
	switch name := cmd.Args().First(); {
	case input.Word(name) == "help":
		return showHelp(cmd, cmd.Args().Tail())
	case input.Word(name) == "version" && cmd == cmd.Root():
		urfave.ShowVersion(cmd)
		return nil
	}
	if explain := cmd.Metadata[commandKey].(*Command).NoCommand; explain != nil {
		if err := explain(cmd.Args().Slice()); err != nil {
			return err
		}
	}
	return unknownCommand(cmd, cmd.Args().First())
}

func showHelp(cmd *urfave.Command, names []string) error {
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
	printHelp(cmd)
	return nil
}

func unknownCommand(parent *urfave.Command, name string) error {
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

// explainUsage adds to a usage error where to find help, and the closest match for an unknown flag.
func explainUsage(cmd *urfave.Command, err error) error {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		var names []string
		for _, f := range slices.Concat(cmd.Flags, cmd.VisiblePersistentFlags()) {
			names = append(names, f.Names()[0])
		}
		match := input.Nearest(input.Word(name), names)
		if negated, ok := strings.CutPrefix(name, "no-"); ok && isSwitch(cmd, negated) {
			match = negated + "=false"
		}
		err = fmt.Errorf("%w; the closest match is --%s", err, match)
		if runsProgram(cmd) {
			err = fmt.Errorf("%w; if the flag is the program's, put -- before the program", err)
		}
	}
	text := strings.Replace(err.Error(), " for flag -", " for --", 1)
	if strings.HasSuffix(text, "?") {
		return fmt.Errorf("%s See %s --help", text, cmd.FullName())
	}
	return fmt.Errorf("%s; see %s --help", text, cmd.FullName())
}

// runsProgram reports whether a switch has made the arguments another program's command line.
func runsProgram(cmd *urfave.Command) bool {
	return slices.ContainsFunc(cmd.Metadata[commandKey].(*Command).Flags, func(f Flag) bool {
		return f.placeholder() == "PROGRAM" && cmd.Bool(f.Name)
	})
}

func isSwitch(cmd *urfave.Command, name string) bool {
	return slices.ContainsFunc(cmd.Metadata[commandKey].(*Command).Flags, func(f Flag) bool { return f.Name == name && f.isSwitch })
}

// explainSwitch adds advice to err if args have a switch that is followed by a value, as in "--direct false".
// A single character, such as f or 1, is more likely a real argument.
func explainSwitch(cmd *urfave.Command, args []string, err error) error {
	if runsProgram(cmd) {
		return err
	}
	for i, next := range args[1:] {
		name, isFlag := strings.CutPrefix(args[i], "--")
		value, notBool := input.Bool(next)
		if isFlag && notBool == nil && len(next) > 1 && isSwitch(cmd, name) && !strings.Contains(err.Error(), args[i]+"=") {
			return fmt.Errorf("%w (%q was read as an argument; to set the flag, write %s=%t)", err, next, args[i], value)
		}
	}
	return err
}

// helpAnyway shows a command's help if --help follows an argument, which the library takes for the
// name of a subcommand.
func helpAnyway(_ context.Context, cmd *urfave.Command, _ string) { printHelp(cmd) }
