package main

import (
	"fmt"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
)

func blockCommand() *cli.Command {
	return senderCommand(&cli.Command{
		Name:    "block",
		Summary: "refuse messages from a sender",
		Examples: []cli.Example{
			{Comment: "Refuse messages from the sender whose address is $KEY.", Line: `sotto block "$KEY"`},
		},
		Description: "Makes the relay refuse new messages from KEY to you. KEY is a contact's name, or the full address,\n" +
			"which recv shows on a terminal, in its warnings and with --json. Topics, rooms and\n" +
			"mail that is already stored are not affected; see sotto recv --discard.",
	})
}

func unblockCommand() *cli.Command {
	return senderCommand(&cli.Command{
		Name:    "unblock",
		Summary: "accept messages from a blocked sender again",
		Examples: []cli.Example{
			{Comment: "Accept messages from the sender whose address is $KEY again.", Line: `sotto unblock "$KEY"`},
		},
		Description: "Undoes sotto block. It is not an error if KEY was not blocked.",
	})
}

func reserveCommand() *cli.Command {
	return senderCommand(&cli.Command{
		Name:    "reserve",
		Summary: "keep room in your inbox for a contact",
		Examples: []cli.Example{
			{Comment: "Keep room for the contact whose address is $KEY.", Line: `sotto reserve "$KEY"`},
		},
		Description: "Makes the relay accept messages from KEY to you even when strangers have filled your\n" +
			"inbox. You can name up to 256 contacts. The relay learns who they are.",
	})
}

func unreserveCommand() *cli.Command {
	return senderCommand(&cli.Command{
		Name:    "unreserve",
		Summary: "stop keeping room for a contact",
		Examples: []cli.Example{
			{Comment: "Stop keeping room for the contact whose address is $KEY.", Line: `sotto unreserve "$KEY"`},
		},
		Description: "Undoes sotto reserve. It is not an error if no room was reserved for KEY.",
	})
}

// senderCommand completes one of the four commands above.
func senderCommand(c *cli.Command) *cli.Command {
	c.ArgsUsage = "KEY"
	c.Flags = clientFlags(timeoutFlag())
	c.Action = cli.Do(parseBlock, mail.Block)
	return c
}

func parseBlock(cmd *cli.Context) (o *mail.BlockOptions, err error) {
	if cmd.NArg() != 1 {
		return nil, fmt.Errorf("%s requires one argument, the sender's name or full address", cmd.Name)
	}
	o = &mail.BlockOptions{Command: cmd.Name, JSON: cmd.Bool("json")}
	if o.Contact, err = book(cmd).Resolve(cmd.Args().First()); err != nil {
		return nil, fmt.Errorf("KEY: %w", err)
	}
	if o.Account, err = parseAccount(cmd); err != nil {
		return nil, err
	}
	o.Timeout, err = timeout(cmd)
	return o, err
}
