package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/tunnel"
)

func shareCommand() *cli.Command {
	return &cli.Command{
		Name:      "share",
		Summary:   "send files, folders or text to whoever has a short code or a link",
		ArgsUsage: "PATH…",
		Examples: []cli.Example{
			{Comment: "Print the command with which the other side gets a file and a folder.", Line: "sotto share report.pdf photos/"},
			{Comment: "Do the same on the local network, without a relay.", Line: "sotto share --local photos/"},
			{Comment: "Leave a file at the relay for three days, and print its link.", Line: "sotto share --link --expire 3d video.mp4"},
		},
		Description: "Prints a code for sotto get, waits for the other side, and sends over a channel that is encrypted end to end. " +
			"The code can be tried once. The PATH - is standard input. Symbolic links within a folder are sent as such.\n\n" +
			"The transfer continues after a lost connection or a restart of the relay. If it fails, repeat both commands to send the rest. " +
			"The exit code is 0 only when the other side has everything on disk, and 3 if it has all but the entries that are named.\n\n" +
			"With --link, the other side need not be online. The relay keeps the files, encrypted, and whoever has the link can fetch them " +
			"with sotto get, or with a browser if the relay offers that. Only the link goes to standard output.",
		Flags: transferFlags(append(inviteFlags("; with --link, keep the files so long, and by default for 7d"),
			cli.Bool("link", "upload to the relay, print a link, and exit").NoEnv(),
			cli.Bool("once", "with --link, have the reader erase the files after downloading them").NoEnv(),
			cli.Bool("list", "list the links that you have made on this machine").NoEnv(),
			cli.String("revoke", "", "erase the files of a link, given its private `CODE`, or the ID or link of one in --list").NoEnv(),
			messageFlag(),
			cli.Repeatable("exclude", "leave out what matches this `PATTERN`, such as \"*.tmp\", node_modules or docs/old").NoEnv(),
			cli.Bool("local", "run a relay in this process, for a receiver on the same network"),
			cli.String("listen", "", "with --local, listen on this `ADDRESS`: HOST:PORT, a host or a port (default: a free port on all addresses)").NoEnv(), // SOTTO_LISTEN belongs to serve
			cli.Verbatim("name", "send the only PATH under this `NAME` (default: its own name, or stdin for -)").Rare().NoEnv(),
		)...),
		Action: shareAction,
	}
}

func shareAction(cmd *cli.Context) (func(context.Context) error, error) {
	switch {
	case cmd.Bool("list"):
		return listAction(cmd)
	case cmd.Given("revoke"):
		return revokeAction(cmd)
	case cmd.Bool("link"):
		return uploadAction(cmd)
	case cmd.Bool("once"):
		return nil, errors.New("--once requires --link; a code works only once in any case")
	}
	return cli.Do(parseShare, share.Send)(cmd)
}

// transferFlags returns a command's own flags, and those that share and get have in common.
func transferFlags(own ...cli.Flag) []cli.Flag {
	flags := slices.DeleteFunc(clientFlags(own...), func(f cli.Flag) bool { return f.Name == "identity" || f.Name == "state" })
	return append(flags, directFlag(), peerTimeoutFlag(),
		identityFlag("log in with this identity `FILE` (default: a throw-away identity, or yours if your relay refuses that)").Rare().NoEnv())
}

func parseShare(cmd *cli.Context) (_ *share.SendOptions, err error) {
	o := &share.SendOptions{Name: cmd.String("name")}
	if o.Paths, err = expandFiles(cmd.Args().Slice()); err != nil {
		return nil, err
	}
	o.Text, o.ReadsText = messageText(cmd)
	o.Local = cmd.Bool("local") && !cmd.Bool("link") && (cmd.Given("local") || !cmd.Given("relay"))
	switch {
	case o.ReadsText && slices.Contains(o.Paths, "-"):
		return nil, errStdinTwice
	case len(o.Paths) == 0 && o.Text == "" && !o.ReadsText:
		return nil, errors.New("there is nothing to share: give files or folders, - for standard input, or text with -m")
	case o.Name != "" && len(o.Paths) != 1:
		return nil, errors.New("--name requires exactly one PATH, or - for standard input")
	case o.Name != "" && (!archive.IsName(o.Name) || len(o.Name) > 255):
		return nil, fmt.Errorf("--name must be a file name of up to 255 bytes without a directory, not %q", o.Name)
	case cmd.IsSet("listen") && !o.Local:
		return nil, errors.New("--listen requires --local")
	}
	if err := misplacedCode(o.Paths); err != nil {
		if _, missing := os.Lstat(o.Paths[0]); missing != nil {
			return nil, err
		}
	}
	for _, flag := range []string{"relay", "relay-key", "identity", "token", "header", "ca"} {
		if o.Local && cmd.Given(flag) {
			return nil, fmt.Errorf("--local runs a relay of its own, so it cannot be used with --%s", flag)
		}
	}
	if o.Exclude, err = archive.ParsePatterns(cmd.StringSlice("exclude")); err != nil {
		return nil, fmt.Errorf("--exclude: %w", err)
	}
	if o.Listen, err = parseLocalListen(cmd.String("listen")); err != nil {
		return nil, err
	}
	if o.Options, err = parseMeeting(cmd, nil, true); err != nil {
		return nil, err
	}
	o.Direct, err = parseDirect(cmd)
	return o, err
}

// parseLocalListen returns HOST:PORT for an address in which either may be missing.
func parseLocalListen(s string) (string, error) {
	s = strings.TrimPrefix(s, "tcp://")
	for _, address := range []string{s, net.JoinHostPort(strings.Trim(s, "[]"), "0")} {
		if host, port, ok := tunnel.ParseHostPort(address, ""); ok && (!strings.Contains(host, ":") || net.ParseIP(host) != nil) {
			return net.JoinHostPort(host, strconv.Itoa(int(port))), nil
		}
	}
	return "", errors.New("--listen must be HOST:PORT, a host or a port, such as 192.168.1.5:9000")
}
