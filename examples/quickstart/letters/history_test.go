//go:build long

package main

import (
	"fmt"

	"github.com/sotto-relay/sotto/relay/client/history"
)

func Example_history() {
	ctx, alice, bob, end := begin()
	defer end()
	group, err := alice.NewGroup(ctx)
	check(err)
	chat, err := history.Open(ctx, group, "chat", nil)
	check(err)
	check(chat.Append(ctx, []byte("hi, all"))) // returns when the relay has stored it
	check(group.Add(ctx, bob.Key()))

	// Bob may come days later. He needs only the group's owner and ID.
	bobsChat, err := history.Open(ctx, bob.Group(group.Owner(), group.ID()), "chat", nil)
	check(err)
	page, err := bobsChat.Latest(ctx, 50) // to scroll up, call page.Earlier(ctx, 50) while page.More
	check(err)
	for _, e := range page.Entries {
		fmt.Printf("%s\n", e.Items) // [hi, all]
	}
	for e, err := range bobsChat.Read(ctx, page.Cursor()) { // newer entries, and deletions
		if check(err); e.CaughtUp {
			break // an application shows e, and goes on waiting
		}
	}
	// Output: [hi, all]
}
