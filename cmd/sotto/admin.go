package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/manage"
	"github.com/sotto-relay/sotto/internal/adminsocket"
	"github.com/sotto-relay/sotto/relay/admin"
)

const targetHelp = "WHO is a key, a pairing string, a contact's name, json:NAME, an IP address or a CIDR range. A key stands\n" +
	"for its owner in the brep, mailbox and json dialects, and an IPv6 address for its /64.\n" +
	"On a private relay, it may also be subject:NAME for the subject of JWTs, token:TOKEN,\n" +
	"token:- for a token on standard input, or token-id:ID."

func adminCommand() *cli.Command {
	maxFlag := cli.Int("max", admin.DefaultMax, "list at most `N`, up to 50000")
	return &cli.Command{
		Name:    "admin",
		Summary: "inspect, manage and back up a running relay",
		Examples: []cli.Example{
			{Comment: "List the connections of a relay that runs with --admin admin.sock.", Line: "sotto admin sessions --admin admin.sock"},
			{Comment: "Watch its traffic.", Line: "sotto admin top --admin admin.sock"},
		},
		Description: "Talks to a relay that was started with --admin FILE, and must run as the same user. In a\n" +
			"cluster, any node answers for all of them. The contents of messages are never shown.",
		Flags: []cli.Flag{
			cli.String("admin", "", "the socket `FILE` that the relay was given as serve --admin"),
			cli.Bool("json", "print JSON, one object per line"),
			cli.Duration("timeout", 30*time.Second, "give up if the relay has not answered after this `TIME`; backups and bulk erasures may take longer").Rare(),
		},
		Commands: []*cli.Command{{
			Name: "sessions", Summary: "list the connections, oldest first", ArgsUsage: "[WHO]",
			Examples: []cli.Example{
				{Comment: "List all connections.", Line: "sotto admin sessions --admin admin.sock"},
				{Comment: "List those from one network.", Line: "sotto admin sessions 192.0.2.0/24 --admin admin.sock"},
			},
			Description: targetHelp,
			Flags: []cli.Flag{
				cli.String("dialect", "", "list only the connections of this `DIALECT`: brep, json or blind").Choices("brep", "json", "blind"),
				cli.Verbatim("subject", "list only the connections whose token has this `SUBJECT`"),
				maxFlag,
			},
			Action: adminAction((*manage.Admin).Sessions),
		}, {
			Name: "kick", Summary: "end sessions; their clients may log in again", ArgsUsage: "WHO",
			Examples: []cli.Example{
				{Comment: "End the sessions of the user whose address is $KEY.", Line: `sotto admin kick "$KEY" --admin admin.sock`},
			},
			Description: targetHelp + "\nWHO may also be an id from sotto admin sessions.",
			Action:      adminAction((*manage.Admin).Kick),
		}, {
			Name: "ban", Summary: "end sessions and refuse new ones", ArgsUsage: "WHO",
			Examples: []cli.Example{
				{Comment: "Ban a network for a week.", Line: "sotto admin ban 192.0.2.0/24 --for 7d --admin admin.sock"},
			},
			Description: targetHelp + "\n\nBanning a token, or a listed or promoted key, also locks out its guests.",
			Flags:       []cli.Flag{cli.String("for", "", "lift the ban after this `TIME`, such as 12h or 7d (default: never)")},
			Action:      adminAction((*manage.Admin).Ban),
		}, {
			Name: "unban", Summary: "lift a ban", ArgsUsage: "WHO",
			Examples: []cli.Example{
				{Comment: "Lift the ban of a network.", Line: "sotto admin unban 192.0.2.0/24 --admin admin.sock"},
			},
			Description: targetHelp,
			Action:      adminAction((*manage.Admin).Unban),
		}, {
			Name: "bans", Summary: "list the bans",
			Examples: []cli.Example{
				{Comment: "Show who is banned, and until when.", Line: "sotto admin bans --admin admin.sock"},
			},
			Flags:  []cli.Flag{cli.Bool("discard-unreadable", "first delete any damaged bans; while there are some, the relay admits nobody").Rare()},
			Action: adminAction((*manage.Admin).Bans),
		}, {
			Name: "free-alias", Summary: "let another key register an alias of the json dialect", ArgsUsage: "json:NAME",
			Examples: []cli.Example{
				{Comment: "Let a new key register as bob.", Line: "sotto admin free-alias json:bob --admin admin.sock"},
			},
			Description: "Also ends the session that has the alias. Its stored messages go to whoever registers it next,\n" +
				"unless you first run sotto admin inbox purge json:NAME. If the log shows NAME in double quotes,\n" +
				`keep them, as in 'json:"my name"'.`,
			Action: adminAction((*manage.Admin).FreeAlias),
		}, {
			Name: "guests", Summary: "list, remove, promote or move those whom invitation links have admitted",
			Examples: []cli.Example{
				{Comment: "Show the guests of a relay that runs with --guests.", Line: "sotto admin guests list --admin admin.sock"},
			},
			Commands: guestCommands(),
		}, {
			Name: "inbox", Summary: "list or delete stored messages",
			Examples: []cli.Example{
				{Comment: "Show who has stored messages.", Line: "sotto admin inbox list --admin admin.sock"},
			},
			Description: "TO is a recipient as list prints it: brep:KEY, json:ADDRESS or mailbox:KEY, or a contact's name.",
			Commands: []*cli.Command{{
				Name: "list", Aliases: []string{"ls"}, Summary: "list the inboxes, largest first, or the messages of one", ArgsUsage: "[TO]",
				Examples: []cli.Example{
					{Comment: "Show the ten largest inboxes.", Line: "sotto admin inbox list --max 10 --admin admin.sock"},
				},
				Flags:  []cli.Flag{maxFlag},
				Action: adminAction((*manage.Admin).ListInboxes),
			}, {
				Name: "purge", Summary: "delete the messages of a recipient, or all old ones", ArgsUsage: "TO",
				Examples: []cli.Example{
					{Comment: "Delete the messages for the user whose address is $KEY.", Line: `sotto admin inbox purge "brep:$KEY" --admin admin.sock`},
					{
						Comment: "Count the messages that have waited for two years.",
						Line:    "sotto admin inbox purge all --before 2y --dry-run --admin admin.sock",
					},
				},
				Flags:  ageFlags("the messages that were stored before"),
				Action: adminAction((*manage.Admin).Purge),
			}},
		}, {
			Name: "logs", Summary: "list or erase the histories and rosters of groups",
			Examples: []cli.Example{
				{Comment: "Show what groups have stored.", Line: "sotto admin logs list --admin admin.sock"},
			},
			Commands: []*cli.Command{{
				Name: "list", Aliases: []string{"ls"}, Summary: "list the logs and rosters, largest first",
				Examples: []cli.Example{
					{Comment: "Show the ten largest logs.", Line: "sotto admin logs list --max 10 --admin admin.sock"},
					{Comment: "Show which network addresses have stored the most.", Line: "sotto admin logs list --by source --admin admin.sock"},
				},
				Flags:  []cli.Flag{cli.String("by", "", "add up the logs by `WHAT`: owner or source"), maxFlag},
				Action: adminAction((*manage.Admin).ListLogs),
			}, {
				Name: "erase", Summary: "delete a log, those of a group, owner or source, or unused groups", ArgsUsage: "ID",
				Examples: []cli.Example{
					{Comment: "Delete all that one group has stored.", Line: "sotto admin logs erase 5f1c0a9e7b3d42c68a0e91d4b7f2c355 --admin admin.sock"},
					{Comment: "Delete the logs that one address has filled.", Line: "sotto admin logs erase source:203.0.113.7 --admin admin.sock"},
				},
				Description: "ID is as list prints it. That of a roster stands for the whole group, and begins those of\n" +
					"its logs. owner:KEY stands for all groups of that key, and source:ADDRESS for the logs of\n" +
					"which that address has written more than half. Members who still have the keys can start again, unless they are banned.",
				Flags:  ageFlags("the groups that have had no entry and no removal since"),
				Action: adminAction((*manage.Admin).EraseLog),
			}},
		}, {
			Name: "files", Summary: "list or erase stored files",
			Examples: []cli.Example{
				{Comment: "Show how much room stored files take.", Line: "sotto admin files list --admin admin.sock"},
			},
			Commands: fileCommands(maxFlag),
		}, {
			Name: "records", Summary: "list or erase the records that identities keep for their devices",
			Examples: []cli.Example{
				{Comment: "Show how much room records take.", Line: "sotto admin records list --admin admin.sock"},
			},
			Commands: recordCommands(maxFlag),
		}, {
			Name: "top", Summary: "show live rates, drops by reason, and the limits that are being hit",
			Examples: []cli.Example{
				{Comment: "Show a new report every second.", Line: "sotto admin top --admin admin.sock"},
			},
			Flags: []cli.Flag{
				cli.Duration("interval", time.Second, "`TIME` between two reports"),
				cli.Int("count", 0, "exit after `N` reports (default: run until interrupted)"),
			},
			Action: adminAction((*manage.Admin).Top),
		}, {
			Name: "backup", Summary: "write a copy of the store and the identity, for serve --data DIR", ArgsUsage: "DIR",
			Examples: []cli.Example{
				{Comment: "Back up a running relay.", Line: "sotto admin backup relay-backup --admin admin.sock"},
				{
					Comment: "Add a dated backup, check it, and keep the last seven.",
					Line:    "sotto admin backup backups --keep 7 --admin admin.sock",
				},
			},
			Description: "DIR must be new or empty, except with --keep. The relay's process writes it, and keeps serving\n" +
				"meanwhile. The bucket of serve --files is not included.",
			Flags: []cli.Flag{
				cli.Int("keep", 0, "write a dated backup below DIR, check it, and only then remove all but the last `N`").NoEnv(),
			},
			Action: adminAction((*manage.Admin).Backup),
		}},
	}
}

func fileCommands(maxFlag cli.Flag) []*cli.Command {
	sinceFlag := cli.String("since", "", "only the files uploaded since this `TIME`, such as '2026-03-14 18:30' or 3d").NoEnv()
	return []*cli.Command{{
		Name: "list", Aliases: []string{"ls"}, Summary: "add up the stored files, or list those of one key", ArgsUsage: "[KEY]",
		Examples: []cli.Example{
			{Comment: "Show the ten who have stored the most.", Line: "sotto admin files list --max 10 --admin admin.sock"},
		},
		Description: "A public relay adds up files by source. A private one adds them up by the uploader's key, and can\n" +
			"list the files of a KEY, or with only --since everybody's, oldest first.",
		Flags:  []cli.Flag{sinceFlag, maxFlag},
		Action: adminAction((*manage.Admin).ListFiles),
	}, {
		Name: "erase", Summary: "erase one file, the files of a key or a source, or all old ones", ArgsUsage: "WHAT",
		Examples: []cli.Example{
			{Comment: "Erase what one address has uploaded.", Line: "sotto admin files erase source:203.0.113.7 --admin admin.sock"},
		},
		Description: "WHAT is a file's id from list, or its link or reference, whose secret is not passed to the relay.\n" +
			"On a private relay, a KEY stands for all that it has uploaded; ban it first. On a public one,\n" +
			"source:ADDRESS does, or a source as list prints it.",
		Flags:  append(ageFlags("the files that were uploaded before"), sinceFlag),
		Action: adminAction((*manage.Admin).EraseFiles),
	}}
}

func recordCommands(maxFlag cli.Flag) []*cli.Command {
	return []*cli.Command{{
		Name: "list", Aliases: []string{"ls"}, Summary: "add up the records, in total and by IPv4 address or IPv6 /48",
		Examples: []cli.Example{
			{Comment: "Show the ten who have stored the most.", Line: "sotto admin records list --max 10 --admin admin.sock"},
		},
		Flags:  []cli.Flag{maxFlag},
		Action: adminAction((*manage.Admin).ListRecords),
	}, {
		Name: "erase", Summary: "erase the records of a source, or of all new or absent keys", ArgsUsage: "ID",
		Examples: []cli.Example{
			{
				Comment: "Undo a flood from one network that began two hours ago.",
				Line:    "sotto admin records erase source:2001:db8:7::/48 --since 2h --admin admin.sock",
			},
		},
		Description: "ID is a source as list prints it, source:ADDRESS, or all, which requires --since or --before.\n" +
			"A device that has copies of erased records restores them at its next login, unless it is banned.",
		Flags: append(ageFlags("the records of the keys that have not logged in since"),
			cli.String("since", "", "spare the keys that had records before this `TIME`, such as 2h").NoEnv()),
		Action: adminAction((*manage.Admin).EraseRecords),
	}}
}

// ageFlags returns the flags with which a command erases by age. what describes the data in the help text, where
// "this TIME" follows it.
func ageFlags(what string) []cli.Flag {
	return []cli.Flag{
		cli.String("before", "", "with the argument all: "+what+" this `TIME`, such as 2y").NoEnv(),
		cli.Bool("dry-run", "with --before: only count what would be deleted").NoEnv(),
	}
}

// untimedCommands can take any time, so they apply --timeout only to single steps.
var untimedCommands = []string{"sotto admin top", "sotto admin backup", "sotto admin files erase", "sotto admin records erase"}

func adminAction(subcommand func(*manage.Admin, context.Context) error) cli.Action {
	return func(cmd *cli.Context) (func(context.Context) error, error) {
		if runtime.GOOS == "windows" {
			return func(context.Context) error { return errNoAdminOnWindows }, nil
		}
		a, err := parseAdmin(cmd)
		return func(ctx context.Context) error {
			isByAge := a.Before != nil && cmd.FullName() != "sotto admin guests move"
			err := a.Run(ctx, subcommand, isByAge || slices.Contains(untimedCommands, cmd.FullName()))
			if errors.As(err, new(manage.UsageError)) {
				return cli.Usage(err)
			}
			return err
		}, err
	}
}

var errNoAdminOnWindows = errors.New("sotto admin does not work on Windows, " +
	"where a relay cannot restrict a socket to its owner; " +
	"to make a backup, stop the relay and copy the directory of --data")

// parseAdmin reads the flags of any subcommand. Those of the other subcommands are zero.
func parseAdmin(cmd *cli.Context) (a *manage.Admin, err error) {
	a = &manage.Admin{
		Report: parseReport(cmd), Console: cmd.Console, Relay: adminsocket.Client{Socket: cmd.String("admin")},
		Since:  optional[string](cmd, "since"),
		Before: optional[string](cmd, "before"), To: optional[string](cmd, "to"), DryRun: cmd.Bool("dry-run"),
		Max: cmd.Int("max"), By: cmd.String("by"), Dialect: cmd.String("dialect"),
		Subject: cmd.String("subject"), For: optional[string](cmd, "for"),
		DiscardUnreadable: cmd.Bool("discard-unreadable"), Interval: cmd.Duration("interval"), Count: cmd.Int("count"),
		Keep: optional[int](cmd, "keep"),
	}
	name, want, n := strings.TrimPrefix(cmd.FullName(), "sotto "), cmd.ArgsUsage, cmd.NArg()
	switch {
	case want == "" && n > 0:
		return nil, fmt.Errorf("%s takes no arguments", name)
	case n > 1, n == 0 && want != "" && want[0] != '[':
		return nil, fmt.Errorf("%s takes one argument, %s", name, want)
	case a.Relay.Socket == "":
		return nil, errors.New("--admin FILE or SOTTO_ADMIN is required; start the relay with the same --admin FILE")
	case a.Max < 0 || a.Count < 0:
		return nil, errors.New("--max and --count must not be negative")
	case a.Keep != nil && *a.Keep < 1:
		return nil, errors.New("--keep must be at least 1")
	case n == 1:
		a.Arg = new(cmd.Args().First())
	}
	a.Timeout, err = timeout(cmd)
	return a, err
}

func guestCommands() []*cli.Command {
	return []*cli.Command{{
		Name: "list", Aliases: []string{"ls"}, Summary: "list the guests, oldest first",
		Examples: []cli.Example{
			{Comment: "Show who was invited, and by whom.", Line: "sotto admin guests list --admin admin.sock"},
		},
		Description: "A guest has ended if its sponsor, which is its inviter's token or key, is banned or no longer listed.",
		Action:      adminAction((*manage.Admin).ListGuests),
	}, {
		Name: "remove", Aliases: []string{"rm"}, Summary: "forget a guest, and end its sessions", ArgsUsage: "KEY",
		Examples: []cli.Example{
			{Comment: "Remove the guest whose address is $KEY.", Line: `sotto admin guests remove "$KEY" --admin admin.sock`},
		},
		Description: "It stays in its groups, and an open link can admit it again, unless you ban it.",
		Action:      adminAction((*manage.Admin).RemoveGuest),
	}, {
		Name: "promote", Summary: "make a guest a full user, who needs no sponsor and can invite", ArgsUsage: "KEY",
		Examples: []cli.Example{
			{Comment: "Promote the guest whose address is $KEY.", Line: `sotto admin guests promote "$KEY" --admin admin.sock`},
		},
		Action: adminAction((*manage.Admin).PromoteGuest),
	}, {
		Name: "move", Summary: "restore the ended guests of an inviter who has a new token or key", ArgsUsage: "INVITER",
		Examples: []cli.Example{
			{
				Comment: "Count the guests of $KEY against the last token in a file.",
				Line:    `tail -n 1 tokens | sotto admin guests move "$KEY" --admin admin.sock`,
			},
		},
		Description: "INVITER is a key from the column INVITED BY. Standard input has its new token, which the relay\n" +
			"must already admit, or nothing if the key is listed or promoted.\n\n" +
			"If the key was stolen, give --before, or the thief's guests return too.",
		Flags: []cli.Flag{
			cli.String("before", "", "move only those who were admitted before this `TIME`, such as 2027-01-31 or 12h").NoEnv(),
			cli.String("to", "", "the inviter's new `KEY`").NoEnv(),
		},
		Action: adminAction((*manage.Admin).MoveGuests),
	}}
}
