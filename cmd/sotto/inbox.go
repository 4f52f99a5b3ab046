package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/manage"
)

func inboxCommand() *cli.Command {
	diskFlags := []cli.Flag{cli.Bool("json", "print JSON")}
	flags := slices.Concat(diskFlags, databaseFlags())
	return &cli.Command{
		Name:    "inbox",
		Summary: "inspect and maintain the store of a stopped relay, or of a cluster",
		Examples: []cli.Example{
			{Comment: "Show who has stored messages, after sotto serve --data relay-data has stopped.", Line: "sotto inbox ls relay-data"},
		},
		Description: "DIR is the directory given to serve --data; while a relay runs on it, use sotto admin\n" +
			"inbox. TO is a recipient as ls prints it: brep:KEY, json:ADDRESS or mailbox:KEY, or a contact's name. The\n" +
			"contents of messages are never shown.\n\n" +
			"ls, show and purge take --cluster URL in place of DIR, also while its nodes run.",
		Commands: []*cli.Command{{
			Name: "ls", Summary: "list the recipients", ArgsUsage: "DIR",
			Examples: []cli.Example{
				{Comment: "Show who has stored messages.", Line: "sotto inbox ls relay-data"},
			},
			Flags: flags, Action: inboxAction((*manage.Store).List),
		}, {
			Name: "show", Summary: "list the messages of a recipient", ArgsUsage: "DIR TO",
			Examples: []cli.Example{
				{Comment: "List the messages for the user whose address is $KEY.", Line: `sotto inbox show relay-data "brep:$KEY"`},
			},
			Flags: flags, Action: inboxAction((*manage.Store).Show),
		}, {
			Name: "purge", Summary: "delete the messages of a recipient, or without TO all expired messages", ArgsUsage: "DIR [TO]",
			Examples: []cli.Example{
				{Comment: "Delete all expired messages.", Line: "sotto inbox purge relay-data"},
			},
			Flags: flags, Action: inboxAction((*manage.Store).Purge),
		}, {
			Name: "compact", Summary: "reclaim the disk space of deleted messages", ArgsUsage: "DIR",
			Examples: []cli.Example{
				{Comment: "Shrink the store after a purge.", Line: "sotto inbox compact relay-data"},
			},
			Flags: diskFlags, Action: inboxAction((*manage.Store).Compact),
		}, {
			Name: "check", Summary: "verify the checksums of messages and state, and the sizes of stored files", ArgsUsage: "DIR",
			Description: "Reads every message and state value, and verifies its checksum. For each stored file in DIR,\n" +
				"it checks that every part is present, has the right size and can be opened. It cannot detect a\n" +
				"changed byte in a stored file, because the relay has no checksum of it; a client that downloads\n" +
				"the file detects the change. Files in a bucket are not checked.",
			Examples: []cli.Example{
				{Comment: "Verify a backup.", Line: "sotto inbox check relay-backup"},
			},
			Flags: append(slices.Clip(diskFlags),
				cli.Bool("allow-damaged-files", "only warn of damaged stored files; a damaged store is still an error")),
			Action: inboxAction((*manage.Store).Check),
		}},
	}
}

func inboxAction(subcommand func(*manage.Store, context.Context) error) cli.Action {
	return cli.Do(parseInbox, func(ctx context.Context, s *manage.Store) error { return s.Run(ctx, subcommand) })
}

func parseInbox(cmd *cli.Context) (*manage.Store, error) {
	s, args := &manage.Store{Report: parseReport(cmd), Console: cmd.Console, Cluster: parseDatabase(cmd)}, cmd.Args().Slice()
	s.AllowDamagedFiles = cmd.Bool("allow-damaged-files")
	_, to, _ := strings.Cut(cmd.ArgsUsage, " ") // "", "TO" or "[TO]"
	wrong := fmt.Errorf("inbox %s requires %s", cmd.Name, cmd.ArgsUsage)
	switch {
	case s.Cluster.URL != "":
		wrong = fmt.Errorf("with --cluster or SOTTO_CLUSTER, inbox %s takes %s", cmd.Name, cmp.Or(to, "no arguments"))
	case len(args) == 0:
		return nil, wrong
	default:
		dir, err := console.ExpandPattern(args[0])
		if err != nil {
			return nil, err
		}
		s.Data, args = console.ArgumentPath(dir), args[1:]
	}
	switch {
	case len(args) > 1, len(args) == 1 && to == "", len(args) == 0 && to == "TO":
		return nil, wrong
	case len(args) == 1:
		address, err := manage.ParseRecipient(args[0], s.Book)
		if err != nil {
			return nil, fmt.Errorf("TO: %w", err)
		}
		s.To = &address
	}
	return s, nil
}
