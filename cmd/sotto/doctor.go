package main

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name:      "doctor",
		Summary:   "check a relay from outside",
		ArgsUsage: "[URL]",
		Examples: []cli.Example{
			{Comment: "Check the relay on this machine.", Line: "sotto doctor ws://127.0.0.1:8080"},
		},
		Description: "Checks step by step whether clients can use a relay, using two temporary identities.\n" +
			"Each result is ok, warn or FAIL, with advice if something is wrong. It leaves nothing\n" +
			"behind, and does not remember the key of a relay that it sees for the first time.\n" +
			"A private relay admits these identities only with a token.",
		Flags: []cli.Flag{
			cli.String("relay", "", "`URL` of the relay, if there is no argument"),
			relayKeyFlag(),
			caFlag(),
			tokenFlag(),
			headerFlag(),
			cleartextTokenFlag(),
			knownRelaysFlag(),
			cli.String("backups", "", "`DIR` of admin backup --keep (default: "+probe.DefaultBackups+", if it is in use)"),
			cli.Duration("timeout", 10*time.Second, "`TIME` that each check may take").Rare(),
			cli.Bool("json", "print JSON, one value per line"),
		},
		Action: cli.Do(parseDoctor, probe.Doctor),
	}
}

func parseDoctor(cmd *cli.Context) (*probe.DoctorOptions, error) {
	what, url := "URL", cmd.Args().First()
	switch {
	case cmd.NArg() == 0 && cmd.String("relay") != "":
		what, url = "--relay", cmd.String("relay")
	case cmd.NArg() == 0:
		saved, err := rememberedRelay(cmd)
		if err != nil {
			return nil, err
		}
		url = saved.Relay
	}
	switch {
	case url == "" || cmd.NArg() > 1:
		return nil, errors.New("doctor requires one argument, the URL of a relay, unless --relay, SOTTO_RELAY or sotto use names it")
	case cmd.NArg() == 1 && cmd.Given("relay"):
		return nil, errors.New("give either --relay or a URL, not both")
	}
	r, err := parseRemote(cmd, what, url, false)
	if err != nil {
		return nil, err
	}
	o := &probe.DoctorOptions{
		Remote: r, Console: cmd.Console, KnownRelays: cmd.String("known-relays"), JSON: cmd.Bool("json"),
		Backups: cmd.String("backups"),
	}
	if o.RelayKey, err = parseRelayKey(cmd, r); err != nil {
		return nil, err
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}
