// Sotto is a relay for end-to-end encrypted messages, which it cannot read, and a client for it.
// Run sotto --help for the commands, and see docs/cli.md.
//
// The exit code is 0 on success, 2 for wrong usage, 3 for a transfer that has left entries out, and 1 for
// any other failure. One line on standard error then gives the cause and the remedy. With --json, standard output has one JSON value per line.
// Control characters in text from other users are escaped, except in the stream of sotto connect.
//
// Each command has a file of its name in this directory, which describes its flags and turns them
// into an options struct. The packages under internal do the work.
package main

import (
	"os"
	"runtime/debug"
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

func main() {
	con := console.New(os.Stdin, os.Stdout, os.Stderr)
	ctx := con.UntilInterrupt(func() { os.Exit(cli.ExitFailed) })
	os.Exit(cli.Run(ctx, rootCommand(), con, os.Args))
}

func rootCommand() *cli.Command {
	return &cli.Command{
		Name:    "sotto",
		Summary: "a blind relay for end-to-end encrypted messages, and its client",
		Examples: []cli.Example{
			{Comment: "Run a relay, with a chat page at http://127.0.0.1:8080/.", Line: "sotto serve --demo"},
			{Comment: "In two more terminals, talk through it.", Line: "sotto chat lobby"},
		},
		Description: "A relay forwards messages between users, and stores them for those who are offline.\n" +
			"Direct messages are encrypted so that it cannot read them. A user's address is a public key.\n\n" +
			"Commands connect to the relay at --relay or SOTTO_RELAY, or else to the one of sotto use,\n" +
			"by default one on this machine.\n" +
			"sotto --version prints the version.",
		Version:   version(),
		Names:     contactNames,
		Protect:   protectPastedText,
		NoCommand: misplacedCode,
		Commands: slices.Concat(
			cli.CommandGroup("For users", idCommand(), shareCommand(), getCommand(), sendCommand(), recvCommand(), groupCommand(), postCommand(), readCommand(),
				chatCommand(), pairCommand(), contactCommand(), deviceCommand(), useCommand(),
				blockCommand(), unblockCommand(), reserveCommand(), unreserveCommand(), completionCommand()),
			cli.CommandGroup("For scripts and services", pubCommand(), subCommand(), exposeCommand(), connectCommand(),
				deadCommand()),
			cli.CommandGroup("For operators of a relay", serveCommand(), tokenCommand(), adminCommand(), inboxCommand(),
				clusterCommand(), meshCommand(), doctorCommand(), benchCommand()),
		),
	}
}

// release is set by tools/release.
var release string

// version returns the version of the release, or else of the module that was built.
func version() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}
