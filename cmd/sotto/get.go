package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/terminal"
)

func getCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Summary:   "receive what sotto share offers under a code or a link",
		ArgsUsage: "[CODE | LINK]",
		Examples: []cli.Example{
			{Comment: "See what is offered, and save it in the current folder.", Line: "sotto get 4821-harbor-corn@relay.example.org"},
			{Comment: "Save it in the folder received, without a question.", Line: "sotto get 4821-harbor-corn --yes --dir received"},
			{Comment: "Write a folder as a tar archive, and keep the code out of the process list.", Line: "SOTTO_CODE=4821-harbor-corn sotto get --yes --stdout > photos.tar"},
			{Comment: "Paste a code or a link when asked for it.", Line: "sotto get"},
		},
		Description: "Shows the names and sizes that the other side offers, and asks whether to save them. Text is printed. " +
			"Nothing is overwritten: a name that is taken gets a number.\n\n" +
			"The files appear when all of them are on disk, and the exit code is then 0. It is 3 if some entries had to be left out. " +
			"A transfer that fails is kept in a hidden folder, and continues when both commands are repeated.\n\n" +
			"Without CODE, it is taken from SOTTO_CODE, or else from standard input. " +
			"The relay is the one after the @ of the code, unless there is none or --relay is given.\n\n" +
			"A LINK of sotto share --link takes the place of CODE, and names its relay too. Repeat the command to continue its download.",
		Flags: transferFlags(
			cli.Bool("yes", "accept the offer without asking").Alias("y").NoEnv(),
			cli.String("dir", "", "save in `DIR`, created when needed (default: the current folder)"),
			cli.Bool("stdout", "write a file or stream to standard output, and a folder or several items as a tar archive").NoEnv(),
		),
		Action: getAction,
	}
}

func getAction(cmd *cli.Context) (func(context.Context) error, error) {
	o := &share.GetOptions{Dir: cmp.Or(cmd.String("dir"), "."), Stdout: cmd.Bool("stdout"), Yes: cmd.Bool("yes")}
	for _, flag := range []string{"dir", "json"} {
		if o.Stdout && cmd.Given(flag) {
			return nil, fmt.Errorf("--stdout cannot be used with --%s", flag)
		}
	}
	code := cmd.Args().Slice()
	if text, _ := cmd.Console.LookupEnv("SOTTO_CODE"); len(code) == 0 && input.Trim(text) != "" {
		code = []string{input.Token(text)}
	}
	if len(code) > 0 && !slices.Equal(code, []string{"-"}) {
		return func(ctx context.Context) error { return share.Get(ctx, o) }, parseGet(cmd, o, code)
	}
	return func(ctx context.Context) error {
		o.Input = cmd.Console.Lines(ctx)
		code, err := readCode(ctx, cmd.Console, o.Input)
		if err != nil {
			return err
		}
		if _, notCode := parseCode(code...); notCode != nil && len(code) > 0 {
			code[0], o.Input, err = readPaste(ctx, cmd.Console, code[0], o.Input)
			if err != nil {
				return err
			}
		}
		if err := parseGet(cmd, o, code); err != nil {
			return cli.Usage(err)
		}
		return share.Get(ctx, o)
	}, nil
}

// readCode returns the first line that is not empty, or nothing at the end of the input.
func readCode(ctx context.Context, con *console.Console, lines <-chan console.Line) ([]string, error) {
	for {
		if terminal.Is(con.Stdin) {
			fmt.Fprint(con.Stderr, "Code or link: ")
		}
		select {
		case <-ctx.Done():
			return nil, console.ErrInterrupted
		case line, ok := <-lines:
			if !ok || line.Err != nil {
				return nil, line.Err
			}
			if code := input.Token(line.Text); code != "" {
				return []string{code}, nil
			}
		}
	}
}

func parseGet(cmd *cli.Context, o *share.GetOptions, args []string) error {
	code, err := parseCode(args...)
	if err != nil {
		text := pastedCommand.ReplaceAllString(strings.Join(args, " "), "")
		relay, ref, linkErr := share.ParseLink(text)
		switch {
		case linkErr == pasted.ErrNoLink:
			return cmp.Or(misplacedPairing(text), err)
		case linkErr != nil:
			return cmp.Or(misplacedPairing(text), linkErr)
		}
		if _, _, err := share.ParseLink(args[0]); err == nil && len(args) > 1 {
			cmd.Console.Warnf("the arguments after the link are ignored; to choose a folder, use --dir")
		}
		return parseDownload(cmd, o, relay, ref)
	}
	if o.Options, err = parseMeeting(cmd, code, true); err != nil {
		return err
	}
	o.JSON = o.JSON && !o.Stdout // the environment may have set it
	o.NoNewRelays = true         // the relay may be that of share --local, which has a new key each time
	o.Direct, err = parseDirect(cmd)
	return err
}
