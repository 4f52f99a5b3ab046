package main

import (
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/input"
)

func useCommand() *cli.Command {
	flags := clientFlags(
		cli.Bool("forget", "forget the remembered relay, and its saved token").NoEnv(),
		cli.Bool("save-token", "also store the token, for this relay only, in a file that only you can read").NoEnv(),
		cli.Bool("forget-tokens", "delete the saved tokens of all relays").NoEnv(),
		cli.Bool("direct", "make --direct the default of share, get, expose and connect, at any relay; --direct=false undoes that").NoEnv(),
		timeoutFlag(),
	)
	return &cli.Command{
		Name:      "use",
		Summary:   "remember a relay, or --direct, as your default",
		ArgsUsage: "[URL]",
		Examples: []cli.Example{
			{Comment: "Use this relay from now on.", Line: "sotto use wss://relay.example.org"},
			{
				Comment: "The same for a private relay, whose token is in SOTTO_TOKEN.",
				Line:    "sotto use wss://relay.example.org --save-token",
			},
			{Comment: "Allow direct paths from now on. They reveal your IP addresses to the peer.", Line: "sotto use --direct"},
			{Comment: "Show which relay is used, and why.", Line: "sotto use"},
		},
		Description: "Logs in at the relay, and then makes it the default of all commands and identities.\n" +
			"--relay and SOTTO_RELAY override it. --relay-key and the path of --ca are remembered\n" +
			"with it, a token only with --save-token, and headers never.\n\n" +
			"You may edit the file, which is sotto/settings in the user's configuration directory.",
		Flags:  slices.DeleteFunc(flags, func(f cli.Flag) bool { return f.Name == "relay" }),
		Action: cli.Do(parseUse, account.Use),
	}
}

func parseUse(cmd *cli.Context) (o *account.UseOptions, err error) {
	o = &account.UseOptions{Console: cmd.Console, Forget: cmd.Bool("forget"), EnvURL: cmd.FromEnv("relay"), JSON: cmd.Bool("json")}
	o.SaveToken, o.ForgetTokens = cmd.Bool("save-token"), cmd.Bool("forget-tokens")
	o.Direct = optional[bool](cmd, "direct")
	if _, set := cmd.Console.LookupEnv(cli.Variable("direct")); set {
		allowed, _ := input.Bool(cmd.FromEnv("direct")) // the commands that use it report a bad value
		o.EnvDirect = &allowed
	}
	_, notBool := input.Bool(cmd.Args().First())
	switch {
	case cmd.Bool("direct") && (o.Forget || notBool == nil):
		return nil, errors.New("write sotto use --direct to allow direct paths, or sotto use --direct=false to stop that")
	case cmd.NArg() > 1, cmd.NArg() == 1 && o.Forget:
		return nil, errors.New("use takes either one URL or --forget")
	case cmd.NArg() == 0 && (cmd.Given("ca") || cmd.Given("relay-key")):
		return nil, errors.New("--ca and --relay-key require the URL of the relay")
	case o.SaveToken && (cmd.NArg() == 0 || o.ForgetTokens):
		return nil, errors.New("--save-token requires the URL of the relay, and cannot be used with --forget-tokens")
	case cmd.NArg() == 0:
		return o, nil
	}
	if _, err := account.ParseRemote("URL", cmd.Args().First(), ""); err != nil {
		return nil, err
	}
	if o.Account, err = parseAccountAt(cmd, cmd.Args().First(), false); err != nil {
		return nil, err
	}
	o.Account.Source = "the argument"
	o.Timeout, err = timeout(cmd)
	return o, err
}
