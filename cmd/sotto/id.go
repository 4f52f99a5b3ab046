package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/statedir"
)

func idCommand() *cli.Command {
	return &cli.Command{
		Name:    "id",
		Summary: "show your address and fingerprint",
		Examples: []cli.Example{
			{Comment: "Show the address that others send to.", Line: "sotto id"},
			{Comment: "Also show a pairing string, which tells them your relay.", Line: "sotto id --pairing --relay ws://127.0.0.1:8080"},
		},
		Description: "Prints your address and fingerprint, and creates the identity file if it is missing.\n" +
			"Others send to the address. The fingerprint is for verifying it, by phone for example.\n" +
			"Users of MERK-BREP clients also need your X25519 key to encrypt messages to you.\n\n" +
			"With --pairing it prints a pairing string, which sotto send accepts as TO. The string\n" +
			"contains your address, the relay's URL and key, and the serial number of your card\n" +
			"(your published encryption keys), so senders notice if the card is withheld.\n\n" +
			"With --state, any command that connects creates a state directory next to the identity\n" +
			"file. From then on all commands use it. Messages without a receipt are\n" +
			"resent by the next command, messages are not shown twice, the cards of contacts are\n" +
			"remembered, and old decryption keys are erased. Keep the directory with the identity:\n" +
			"without it, messages sealed to its keys cannot be read.\n\n" +
			"A job without a file can have the file's content, or a recovery key, in SOTTO_IDENTITY_KEY. It keeps no state.",
		Flags:  idFlags(),
		Action: cli.Do(parseID, account.ShowID),
	}
}

func idFlags() []cli.Flag {
	flags := clientFlags(
		cli.Bool("pairing", "log in at --relay and print a pairing string"),
		cli.Duration("timeout", 30*time.Second, "`TIME` to wait for the relay, with --pairing").Rare(),
	)
	offline := func(cmd *cli.Context, _ string) bool {
		_, inEnv := cmd.Console.LookupEnv(cli.Variable("pairing"))
		return !inEnv && !cmd.Given("pairing")
	}
	for i, f := range flags {
		if f.Name != "identity" && f.Name != "json" {
			flags[i] = f.IgnoreEnvIf(offline)
		}
	}
	return flags
}

func parseID(cmd *cli.Context) (o *account.IDOptions, err error) {
	if cmd.Args().Present() {
		return nil, fmt.Errorf("id takes no arguments; remove %q", cmd.Args().First())
	}
	o = &account.IDOptions{Pairing: cmd.Bool("pairing"), JSON: cmd.Bool("json")}
	if !o.Pairing {
		o.Account = &account.Account{Console: cmd.Console, IdentityFile: cmd.String("identity"), OpenState: statedir.Open}
		o.Identity, err = parseIdentityKey(cmd)
		return o, err
	}
	switch o.Account, err = parseAccount(cmd); {
	case err != nil:
		return nil, err
	case !hasOwnRelay(cmd):
		return nil, errors.New("--pairing requires --relay or sotto use, with the URL at which others reach the relay")
	case !o.IsWeb():
		return nil, fmt.Errorf("pairing strings do not support %s://; --relay must be ws:// or wss://", o.URL.Scheme)
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}
