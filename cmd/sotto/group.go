package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
)

type work = func(context.Context) error

func groupCommand() *cli.Command {
	create := groupExample("Make a group.", "create team")
	invite := groupExample("Print a link that admits one person.", "invite team")
	list := groupAction(0, 0, func(cmd *cli.Context, o *group.Options) (work, error) {
		hasCredentials := cmd.Given("token") || cmd.Given("header")
		return func(ctx context.Context) error { return group.List(ctx, o, hasOwnRelay(cmd), hasCredentials) }, nil
	})
	return &cli.Command{
		Name:     "group",
		Aliases:  []string{"groups"},
		Summary:  "create and join groups, and manage their members and posts",
		Examples: slices.Concat(create, invite),
		Description: "A group has an encrypted chat that the relay keeps, for sotto post, sotto read and the demo.\n" +
			"GROUP is its name in sotto group list, in quotes if it has a space or a #. Commands connect\n" +
			"to its relay unless --relay is given.\n\n" +
			"Requests to join are handled by sotto recv or, if that is not running, by any of these\n" +
			"commands except remove and revoke. They leave other mail alone, and keep state, as with --state.",
		Flags:  clientFlags(timeoutFlag()),
		Action: list,
		Commands: append([]*cli.Command{{
			Name: "create", Summary: "make a group, of which you are the owner", ArgsUsage: "TITLE", Examples: create,
			Flags:  []cli.Flag{asFlag(), cli.Bool("read-only", "let only you and the admins write; this cannot be changed").NoEnv()},
			Action: groupAction(1, 1, parseGroupCreate),
		}, {
			Name: "list", Aliases: []string{"ls"}, Summary: "list your groups, requests to join and invitations",
			Examples: groupExample("Show your groups.", "list"), Action: list,
		}, {
			Name: "invite", Summary: "print an invitation link, or add contacts", ArgsUsage: "GROUP [KEY…]",
			Examples: slices.Concat(invite, groupExample("Add the user whose address or name is $KEY.", `invite team "$KEY"`)),
			Description: "Whoever has the link can give it to sotto group join, or open it in a browser if the relay\n" +
				"runs with --demo. Removing any member ends all earlier links.\n\n" +
				"With --wait, newcomers get in at once. The exit code is 0 when the link is used up, and 1 when it\n" +
				"expires or ends. Interrupting the command leaves the link open.\n\n" +
				"A user who is added by KEY joins with their next group command if you are among their contacts,\n" +
				"and is asked otherwise. A user of another relay needs the command that this one prints, or a link.",
			Flags: []cli.Flag{
				cli.Bool("wait", "stay connected, and report newcomers until the link is used up").NoEnv(),
				cli.Int("uses", 1, "admit up to this `NUMBER` of people, at most 1000"),
				cli.Duration("expire", defaultLinkLifetime, "end the link after this `TIME`, at most 365 days").NoEnv(), // SOTTO_EXPIRE belongs to share
				cli.Bool("approval", "admit nobody without sotto group approve"),
				cli.String("page", "", "`URL` of the page that the link opens (default: the relay's demo)").Rare(),
			},
			Action: groupAction(1, -1, parseGroupInvite),
		}, {
			Name: "links", Summary: "list the links that you have made", ArgsUsage: "GROUP",
			Examples: groupExample("Show the links and their IDs.", "links team"), Action: groupAction(1, 1, parseGroupLinks),
		}, {
			Name: "revoke", Summary: "end a link, given itself or its ID", ArgsUsage: "GROUP LINK",
			Examples: groupExample("End the link with this ID.", "revoke team 5f0c2a9e41d7b386"),
			Action:   groupAction(2, 2, parseGroupLinks),
		}, {
			Name: "approve", Summary: "admit somebody who waits for approval", ArgsUsage: "GROUP WHO",
			Examples: groupExample("Admit a user whom sotto group members shows as waiting.", "approve team 1a2b3c4d"),
			Action:   groupDecision(true),
		}, {
			Name: "decline", Summary: "refuse somebody who waits for approval", ArgsUsage: "GROUP WHO",
			Examples: groupExample("Refuse a user whom sotto group members shows as waiting.", "decline team 1a2b3c4d"),
			Action:   groupDecision(false),
		}, {
			Name: "join", Summary: "join a group by a link, or accept an invitation", ArgsUsage: "LINK",
			Examples: groupExample("Accept a stranger's invitation; a link in quotes works the same way.",
				`join "$KEY/000102030405060708090a0b0c0d0e0f" --as Bob`),
			Description: "LINK is an invitation link, or the OWNER/ID of a group to which you have been added.\n" +
				"If the link's maker does not answer within 3 seconds, the command prints \"waiting\" and\n" +
				"succeeds. It says by when the maker must come online. sotto group leave withdraws the request.",
			Flags:  []cli.Flag{asFlag(), cli.Bool("wait", "wait until the request is answered")},
			Action: groupAction(1, 1, parseGroupJoin),
		}, {
			Name: "members", Summary: "list the members, and those who wait for your approval", ArgsUsage: "GROUP",
			Examples: groupExample("Show who is in the group.", "members team"),
			Action: groupAction(1, 1, func(_ *cli.Context, o *group.Options) (work, error) {
				return func(ctx context.Context) error { return group.Members(ctx, o) }, nil
			}),
		}, {
			Name: "remove", Aliases: []string{"rm"}, Summary: "remove a member, which ends all earlier links", ArgsUsage: "GROUP WHO",
			Examples:    groupExample("Remove the contact bob.", "remove team bob"),
			Description: "WHO is a contact, an address, or at least the first 8 digits of one.",
			Flags: []cli.Flag{
				cli.Bool("accept-loss", "go ahead without the group's key, and lose its history for you and all newcomers").NoEnv().Rare(),
			},
			Action: groupAction(2, 2, func(cmd *cli.Context, o *group.Options) (work, error) {
				member, acceptsLoss := cmd.Args().Get(1), cmd.Bool("accept-loss")
				return func(ctx context.Context) error { return group.Remove(ctx, o, member, acceptsLoss) }, nil
			}),
		}, {
			Name: "leave", Summary: "leave a group, refuse an invitation, or withdraw a request to join", ArgsUsage: "GROUP",
			Examples: groupExample("Leave the group.", "leave team"),
			Description: "All your devices leave the group. The owner can leave only as the last member, which ends the\n" +
				"group for good: its messages cannot be read again.",
			Flags: []cli.Flag{
				cli.Bool("yes", "end a group that you own, although other devices share your identity").NoEnv(),
				cli.Bool("forget", "only free the name of a group whose relay is gone, and tell nobody").NoEnv().Rare(),
			},
			Action: groupAction(1, 1, func(cmd *cli.Context, o *group.Options) (work, error) {
				if cmd.Bool("forget") {
					return func(context.Context) error { return group.Forget(o) }, nil
				}
				return func(ctx context.Context) error { return group.Leave(ctx, o, cmd.Bool("yes")) }, nil
			}),
		}}, groupAdminCommands()...),
	}
}

func groupExample(comment, args string) []cli.Example {
	return []cli.Example{{Comment: comment, Line: "sotto group " + args}}
}

func asFlag() cli.Flag {
	return cli.PersonName("as", "your `NAME` in the group, which is remembered (default: none)")
}

// oneRelayFlags name a relay or have credentials, which no other relay may get.
var oneRelayFlags = []string{"relay", "token", "header", "relay-key"}

// groupAction reads what the commands for groups share, and has parse read the rest. A negative most means any number
// of arguments.
func groupAction(least, most int, parse func(*cli.Context, *group.Options) (work, error)) cli.Action {
	return func(cmd *cli.Context) (_ work, err error) {
		if n := cmd.NArg(); n < least {
			return nil, fmt.Errorf("%s is missing", strings.TrimSuffix(strings.Fields(cmd.ArgsUsage)[n], "…"))
		} else if most >= 0 && n > most {
			return nil, fmt.Errorf("%s takes %s; put a name with spaces in quotes", cmd.Name, cmp.Or(cmd.ArgsUsage, "no arguments"))
		}
		o := &group.Options{
			Account: func(relay string, key crypto.PublicKey) (*account.Account, error) {
				return parseGroupAccount(cmd, relay, key)
			},
			OtherAccount: func(relay string, key crypto.PublicKey) (*account.Account, error) {
				return parseOtherAccount(cmd, relay, key)
			},
			Console: cmd.Console, Book: book(cmd), JSON: cmd.Bool("json"),
			IsForOneRelay: slices.ContainsFunc(oneRelayFlags, cmd.Given),
		}
		if strings.HasPrefix(cmd.ArgsUsage, "GROUP") {
			if o.Group, err = group.ParseGroup(cmd.Args().First()); err != nil {
				return nil, fmt.Errorf("GROUP must be a name from sotto group list: %w", err)
			}
		}
		if as := cmd.String("as"); as != "" {
			if o.As, err = group.ParseLabel(as); err != nil {
				return nil, fmt.Errorf("--as: %w", err)
			}
			account.WarnOfChange(cmd.Console, as, o.As)
		}
		if o.Timeout, err = timeout(cmd); err != nil {
			return nil, err
		} else if _, err = parseAccount(cmd); err != nil {
			return nil, err
		}
		return parse(cmd, o)
	}
}

// parseGroupAccount implements group.Options.Account. The user's own URL for a relay is the one that gets the token.
func parseGroupAccount(cmd *cli.Context, relay string, key crypto.PublicKey) (*account.Account, error) {
	a, err := parseAccount(cmd)
	if err == nil && relay != "" && a.IsAt(relay) {
		a.RecordedKey = &key
	}
	if err != nil || relay == "" || cmd.Given("relay") || a.IsAt(relay) || a.ExpectsKey(key) {
		return a, err
	} else if _, err = account.ParseRemote("the group's relay", relay, ""); err != nil {
		return nil, err
	} else if a, err = parseAccountAt(cmd, relay, true); err == nil && !cmd.Given("relay-key") {
		a.Source, a.RelayKey, a.KeySource, a.AnyRelayKey = "the group's relay", &key, account.KeyInLink, true
	}
	return a, err
}

// parseOtherAccount implements group.Options.OtherAccount. The relay still gets a token that was saved or exported for it.
func parseOtherAccount(cmd *cli.Context, relay string, key crypto.PublicKey) (*account.Account, error) {
	if !slices.ContainsFunc(oneRelayFlags, cmd.Given) {
		return parseGroupAccount(cmd, relay, key)
	}
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	a.RelayKey = nil
	if relay != "" {
		a.RelayKey = &key
	}
	relay = cmp.Or(relay, a.Address)
	saved, _ := settings(cmd)
	a.Remote, err = account.ParseRemote("the former relay", relay, "")
	if err == nil && a.IsTLS() {
		ca := cmd.String("ca")
		if saved.Describe(a.Remote) {
			ca = cmp.Or(saved.CA, ca)
		}
		a.Remote, err = account.ParseRemote("the former relay", relay, ca)
	}
	if err != nil {
		return nil, err
	}
	exported := account.Credential{Text: cmd.FromEnv("token"), FromEnv: true}
	err = a.SetToken(exported, a.OwnsEnvironment(cmd.FromEnv("relay"), saved.Relay, true))
	if err == nil {
		err = refuseExposure(cmd, a.Remote)
	}
	a.UseSavedToken(cmd.Console)
	return a, err
}

func parseGroupCreate(cmd *cli.Context, o *group.Options) (work, error) {
	name, err := group.ParseTitle(cmd.Args().First())
	if err != nil {
		return nil, fmt.Errorf("TITLE: %w", err)
	}
	account.WarnOfChange(cmd.Console, cmd.Args().First(), name)
	return func(ctx context.Context) error { return group.Create(ctx, o, name, cmd.Bool("read-only")) }, nil
}

func parseGroupInvite(cmd *cli.Context, o *group.Options) (work, error) {
	var contacts []account.Contact
	for _, text := range cmd.Args().Tail() {
		c, err := o.Book.Resolve(text)
		if err != nil {
			return nil, fmt.Errorf("KEY: %w", err)
		}
		contacts = append(contacts, c)
	}
	terms := client.LinkOptions{Lifetime: cmd.Duration("expire"), Uses: cmd.Int("uses"), Approval: cmd.Bool("approval"), Page: cmd.String("page")}
	switch {
	case len(contacts) > 0 && slices.ContainsFunc([]string{"uses", "expire", "approval", "page"}, cmd.Given):
		return nil, errors.New("--uses, --expire, --approval and --page describe a link, and cannot be used with KEY")
	case len(contacts) > 0 && cmd.Bool("wait"):
		return nil, errors.New("--wait waits for the users of a link, and cannot be used with KEY")
	case len(contacts) > 0:
		return func(ctx context.Context) error { return group.Add(ctx, o, contacts) }, nil
	case terms.Uses < 1 || terms.Uses > 1000:
		return nil, errors.New("--uses must be between 1 and 1000")
	case terms.Lifetime <= 0 || terms.Lifetime > 365*24*time.Hour:
		return nil, errors.New("--expire must be greater than 0, and at most 365 days")
	case cmd.Bool("wait"):
		return func(ctx context.Context) error { return group.InviteAndWait(ctx, o, terms) }, nil
	}
	return func(ctx context.Context) error { return group.Invite(ctx, o, terms) }, nil
}

var linkID = regexp.MustCompile(`^[0-9a-f]{16}$`)

func parseGroupLinks(cmd *cli.Context, o *group.Options) (work, error) {
	text := input.Unquote(cmd.Args().Get(1))
	id := strings.ToLower(text)
	if link, err := client.ParseLink(text); err == nil {
		id = link.ID
	} else if cmd.NArg() > 1 && !linkID.MatchString(id) {
		return nil, explainLinkToRevoke(err)
	}
	return func(ctx context.Context) error { return group.Links(ctx, o, id) }, nil
}

func groupDecision(approve bool) cli.Action {
	return groupAction(2, 2, func(cmd *cli.Context, o *group.Options) (work, error) {
		return func(ctx context.Context) error { return group.Decide(ctx, o, cmd.Args().Get(1), approve) }, nil
	})
}

func parseGroupJoin(cmd *cli.Context, o *group.Options) (work, error) {
	text := input.Unquote(cmd.Args().First())
	if owner, id, err := client.ParseGroupName(text); err == nil {
		return func(ctx context.Context) error { return group.Accept(ctx, o, owner, id) }, nil
	}
	link, err := client.ParseLink(text)
	if err != nil {
		return nil, explainInvitation(text, err)
	}
	saved, _ := settings(cmd) // parseAccount has reported the error
	o.UsualRelay = cmp.Or(cmd.FromEnv("relay"), saved.Relay, account.DefaultRelay)
	return func(ctx context.Context) error { return group.Join(ctx, o, link, cmd.Bool("wait")) }, nil
}
