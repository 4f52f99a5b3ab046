package main

import (
	"cmp"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
)

func getCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Summary:   "receive what sotto share offers under a code",
		ArgsUsage: "CODE",
		Examples: []cli.Example{
			{Comment: "See what is offered, and save it in the current folder.", Line: "sotto get 4821-harbor-corn@relay.example.org"},
			{Comment: "Save it in the folder received, without a question.", Line: "sotto get 4821-harbor-corn --yes --dir received"},
		},
		Description: "Shows the names and sizes that the other side offers, and asks whether to save them. Text is printed. " +
			"Nothing is overwritten: a name that is taken gets a number.\n\n" +
			"The files appear when all of them are on disk, and the exit code is then 0. A transfer that fails leaves nothing behind.\n\n" +
			"The relay is the one after the @ of the code, unless there is none or --relay is given.",
		Flags: transferFlags(
			cli.Bool("yes", "accept the offer without asking").Alias("y").NoEnv(),
			cli.String("dir", "", "save in `DIR`, created when needed (default: the current folder)"),
		),
		Action: cli.Do(parseGet, share.Get),
	}
}

func parseGet(cmd *cli.Context) (*share.GetOptions, error) {
	code, err := parseCode(cmd)
	if err != nil {
		return nil, err
	}
	o := &share.GetOptions{Dir: cmp.Or(cmd.String("dir"), "."), Yes: cmd.Bool("yes")}
	if o.Options, err = parseMeeting(cmd, code, true); err != nil {
		return nil, err
	}
	o.NoNewRelays = true // the relay may be that of share --local, which has a new key each time
	o.Direct, err = parseDirect(cmd)
	return o, err
}
