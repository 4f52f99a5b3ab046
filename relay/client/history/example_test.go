package history_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

// A member who is added later reads a group's chat from its start.
func Example() {
	ctx := context.Background()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	alice, bob := connect(ctx, relay, newIdentity()), connect(ctx, relay, newIdentity())
	defer alice.Close()
	defer bob.Close()

	group, err := alice.NewGroup(ctx)
	check(err)
	chat, err := history.Open(ctx, group, "chat", nil)
	check(err)
	check(chat.Append(ctx, []byte("hello"))) // returns when the relay has stored it
	check(chat.Append(ctx, []byte("is anybody here?")))
	check(group.Add(ctx, bob.Key()))

	// Bob needs only the group's owner and ID.
	bobsChat, err := history.Open(ctx, bob.Group(group.Owner(), group.ID()), "chat", nil)
	check(err)
	for entry, err := range bobsChat.Read(ctx, history.Cursor{}) {
		check(err)
		for _, item := range entry.Items {
			fmt.Printf("%s\n", item)
		}
		if entry.CaughtUp {
			break // an application would go on waiting for new entries
		}
	}
	// Output:
	// hello
	// is anybody here?
}

// connect logs in at a relay in this process. For one elsewhere, see package dial.
func connect(ctx context.Context, relay *node.Node, id *crypto.Identity) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: id, Dial: relay.Dialer("brep")})
	check(err)
	return c
}

func newIdentity() *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	check(err)
	return id
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
