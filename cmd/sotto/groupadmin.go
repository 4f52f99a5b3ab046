package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
	"github.com/sotto-relay/sotto/internal/input"
)

// groupAdminCommands returns the commands of sotto group that delete posts, appoint admins, and rename or move a group.
func groupAdminCommands() []*cli.Command {
	const whoIs = "WHO is a contact, an address, or at least the first 8 digits of one."
	return []*cli.Command{{
		Name: "promote", Aliases: []string{"appoint"}, Summary: "make a member an admin", ArgsUsage: "GROUP WHO",
		Examples: groupExample("Make the contact bob an admin.", "promote team bob"),
		Description: "Admins can invite and remove ordinary members, and delete any post. Only the owner appoints them.\n" +
			"In a group that was created with --read-only, only they and the owner can write.\n" + whoIs,
		Action: groupSetAdmin(true),
	}, {
		Name: "demote", Summary: "make an admin an ordinary member again", ArgsUsage: "GROUP WHO",
		Examples:    groupExample("Demote the contact bob.", "demote team bob"),
		Description: "Only the owner can do that. It ends the links that the admin has made.\n" + whoIs,
		Action:      groupSetAdmin(false),
	}, {
		Name: "posts", Summary: "list the latest posts with their IDs", ArgsUsage: "GROUP",
		Examples: groupExample("Find the ID of a post.", "posts team"),
		Flags:    []cli.Flag{cli.Int("last", 20, "list this `NUMBER` of posts, at most 10000").NoEnv()},
		Action:   groupAction(1, 1, parseGroupPosts),
	}, {
		Name: "delete", Summary: "delete posts for everybody, and erase their files", ArgsUsage: "GROUP ID…",
		Examples: groupExample("Delete the post with this ID.", "delete team AXx3kQ9vT2mYb7LpR0sWc4NdH8uJf1ZaE6gKi5oB"),
		Description: "ID is shown by sotto group posts, post --json and read --json. A post can be deleted by its\n" +
			"author, the owner and the admins. Members keep what they have already read or saved.\n\n" +
			"If a post is deleted but its file cannot be erased, a warning says why, and the exit code is 3.",
		Action: groupAction(2, -1, parseGroupDelete),
	}, {
		Name: "rename", Summary: "give a group another title", ArgsUsage: "GROUP TITLE",
		Examples:    groupExample("Change the title that members see.", `rename team "Release crew"`),
		Description: "Only the owner can do that. The name that commands take as GROUP stays, for you and all members.",
		Action:      groupAction(2, 2, parseGroupRename),
	}, {
		Name: "move", Summary: "move a group to another relay, or follow it there", ArgsUsage: "GROUP URL",
		Examples: groupExample("Use this relay for the group from now on.", "move team wss://relay.example.org"),
		Description: "The owner runs this. The former relay then refuses posts and names the new one, so the members'\n" +
			"commands follow. If that relay is gone, each member and each other device runs this too. It also\n" +
			"repairs a group whose relay has a new key. Messages, files and invitation links are not copied.",
		Action: groupAction(2, 2, parseGroupMove),
	}}
}

func groupSetAdmin(isAdmin bool) cli.Action {
	return groupAction(2, 2, func(cmd *cli.Context, o *group.Options) (work, error) {
		return func(ctx context.Context) error { return group.SetAdmin(ctx, o, cmd.Args().Get(1), isAdmin) }, nil
	})
}

func parseGroupPosts(cmd *cli.Context, o *group.Options) (work, error) {
	last := cmd.Int("last")
	if last < 1 || last > 10_000 {
		return nil, errors.New("--last must be between 1 and 10000")
	}
	return func(ctx context.Context) error { return group.Posts(ctx, o, last) }, nil
}

func parseGroupDelete(cmd *cli.Context, o *group.Options) (work, error) {
	var ids []string
	for _, text := range cmd.Args().Tail() {
		id := input.Token(text)
		if !group.IsPostID(id) {
			return nil, errors.New("ID must be the 40 characters that sotto group posts shows for a post; " +
				"to end a group, use sotto group leave")
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return func(ctx context.Context) error { return group.Delete(ctx, o, ids) }, nil
}

func parseGroupRename(cmd *cli.Context, o *group.Options) (work, error) {
	title, err := group.ParseTitle(cmd.Args().Get(1))
	if err != nil {
		return nil, fmt.Errorf("TITLE: %w", err)
	}
	account.WarnOfChange(cmd.Console, cmd.Args().Get(1), title)
	return func(ctx context.Context) error { return group.Rename(ctx, o, title) }, nil
}

func parseGroupMove(cmd *cli.Context, o *group.Options) (work, error) {
	if cmd.Given("relay") {
		return nil, errors.New("give the new relay as URL, and leave out --relay")
	}
	_, err := account.ParseRemote("URL", cmd.Args().Get(1), "")
	if err != nil {
		return nil, err
	}
	target, err := parseAccountAt(cmd, cmd.Args().Get(1), true)
	if err != nil {
		return nil, err
	}
	target.Source = "URL"
	return func(ctx context.Context) error { return group.Move(ctx, o, target) }, nil
}
