//go:build long

package main

import (
	"fmt"

	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func Example_chat() {
	ctx, alice, bob, end := begin()
	defer end()

	family, err := alice.NewGroup(ctx)
	check(err)
	check(family.Add(ctx, bob.Key()))
	alicesChat, err := chat.Open(ctx, alice, family, &chat.Options{Name: "Alice", Title: "Family"})
	check(err)
	_, err = alicesChat.Post(ctx, "hi, all")
	check(err)

	// Bob may come days later. He needs only the group's owner and ID.
	bobsChat, err := chat.Open(ctx, bob, bob.Group(family.Owner(), family.ID()), nil)
	check(err)
	for m, err := range bobsChat.Read(ctx, history.Cursor{}) { // from the start
		check(err)
		fmt.Println(m.Name+":", m.Text) // Alice: hi, all
		break
	}
	// Output: Alice: hi, all
}
