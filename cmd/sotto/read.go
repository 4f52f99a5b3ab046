package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
	"github.com/sotto-relay/sotto/internal/input"
)

func readCommand() *cli.Command {
	return &cli.Command{
		Name:      "read",
		Summary:   "read the messages of a group",
		ArgsUsage: "GROUP",
		Examples: []cli.Example{
			{Comment: "Print what is new since the last time.", Line: "sotto read team"},
			{Comment: "Print the last five messages and all later ones, for a script.", Line: "sotto read team --last 5 --follow --json"},
		},
		Description: "Prints the messages after the remembered position, at first all that the relay has, and\n" +
			"remembers the new position. --last and --after start elsewhere, and mark nothing as read,\n" +
			"even with --follow. A script keeps a position of its own by storing the field resume of each\n" +
			"line of --json that it has handled, and passing the last one to --after.\n\n" +
			"Each message begins with its author's time, and a contact's name or a shortened address. A name\n" +
			"in quotes is the author's own choice. Control characters are escaped and continuation lines\n" +
			"are indented. Several empty lines are shown as one, except with --json. A line that begins\n" +
			"with 'gap' marks where messages may be missing.\n\n" +
			"Files are saved only with --dir, and never overwrite existing ones. If one has expired or\n" +
			"exceeds a limit, the exit code is 3 unless --follow is given.",
		Flags: clientFlags(
			cli.Int("last", 0, "start with the last `NUMBER` of messages, at most 10000").DefaultText("the unread ones"),
			cli.Verbatim("after", "start after this `POSITION` or ID, or at the beginning if it is empty").NoEnv().Once(),
			cli.Bool("follow", "keep reading and reconnecting until interrupted"),
			cli.String("dir", "", "save files in `DIR`, created when needed"),
			cli.String("max-file", "1G", "maximum `SIZE` of a file, such as 500K or 20MB").Rare(),
			cli.String("max-dir", "8G", "save no file if --dir would exceed this `SIZE`").Rare(),
			timeoutFlag(),
		),
		Action: groupAction(1, 1, parseRead),
	}
}

func parseRead(cmd *cli.Context, shared *group.Options) (_ work, err error) {
	o := &group.ReadOptions{Options: shared, Last: cmd.Int("last"), Follow: cmd.Bool("follow")}
	if o.Last < 0 || o.Last > 10_000 {
		return nil, errors.New("--last must be between 0 and 10000")
	} else if !cmd.IsSet("last") {
		o.Last = -1
	}
	if cmd.Given("after") {
		if cmd.Given("last") {
			return nil, errors.New("--after and --last cannot be used together")
		}
		o.Last = -1 // the command line overrides SOTTO_LAST
		if o.After, err = group.ParsePosition(input.Unquote(cmd.String("after"))); err != nil {
			return nil, fmt.Errorf("--after: %w", err)
		}
	}
	o.Files.Dir = cmd.String("dir")
	if o.Files.MaxFile, err = input.Size(cmd.String("max-file")); err != nil {
		return nil, fmt.Errorf("--max-file: %w", err)
	}
	if o.Files.MaxDir, err = input.Size(cmd.String("max-dir")); err != nil {
		return nil, fmt.Errorf("--max-dir: %w", err)
	}
	return func(ctx context.Context) error { return group.Read(ctx, o) }, nil
}
