package main

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
)

func chatCommand() *cli.Command {
	return &cli.Command{
		Name:      "chat",
		Summary:   "talk in a room",
		ArgsUsage: "ROOM",
		Examples: []cli.Example{
			{Comment: "Join the room lobby.", Line: "sotto chat lobby"},
			{Comment: "Start an encrypted chat. The others join with --key team.key.", Line: "sotto chat team --new-key team.key"},
		},
		Description: "Joins a room, sends each line of standard input to the other members, signed with your\n" +
			"identity, and prints their messages until the input ends. A room exists as long as it\n" +
			"has members. The relay can read the messages unless everyone uses the same --key file:\n" +
			"create it with --new-key and share it over a secure channel.\n\n" +
			"Lines that begin with a slash are commands: /who prints the current number of\n" +
			"members, /quit leaves, and //text sends /text. On a terminal, the arrow keys\n" +
			"edit the line and recall earlier ones, and Ctrl-C or Ctrl-D leaves.\n\n" +
			"Messages are not stored for members who are offline. A line that begins with 'gap'\n" +
			"marks where the connection was lost. Your direct messages are left for recv.",
		Flags: clientFlags(
			cli.String("key", "", "seal messages with the room key in `FILE`"),
			cli.String("new-key", "", "like --key, but first generate the key and write it to `FILE`"),
		),
		Action: cli.Do(parseChat, mail.Chat),
	}
}

func parseChat(cmd *cli.Context) (*mail.ChatOptions, error) {
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o := &mail.ChatOptions{Account: a, Book: book(cmd), Room: cmd.Args().First(), NewKeyFile: cmd.String("new-key"), KeyFile: cmd.String("key"), JSON: cmd.Bool("json")}
	switch {
	case cmd.NArg() != 1:
		return nil, errors.New("chat requires one argument, the name of a room")
	case !isName(o.Room) || strings.ContainsFunc(o.Room, unicode.IsControl):
		return nil, fmt.Errorf("invalid room name %q: it must be non-empty UTF-8 text without control characters", o.Room)
	}
	if o.NewKeyFile != "" && o.KeyFile != "" {
		return nil, errors.New("--key and --new-key cannot be used together")
	}
	return o, nil
}
