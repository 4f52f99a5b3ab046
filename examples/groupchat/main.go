// Groupchat is an encrypted group chat with history. Start "sotto serve", and then:
//
//	go run ./examples/groupchat ann.key            # creates a group
//	go run ./examples/groupchat bob.key GROUP      # joins it, or returns to it
//
// Each line of input is a message. The owner can also type "/add KEY" and "/remove KEY".
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func main() {
	url := flag.String("relay", "ws://127.0.0.1:8080", "the relay's `URL`")
	if flag.Parse(); flag.NArg() != 1 && flag.NArg() != 2 {
		log.Fatal("usage: groupchat [-relay URL] KEYFILE [GROUP]")
	}
	ctx, me := context.Background(), must(crypto.LoadOrCreateIdentity(flag.Arg(0)))
	c := must(dial.Connect(ctx, *url, me, nil))
	defer c.Close()
	fmt.Println("to add you, the owner types: /add", me.Public())

	var group *client.Group
	if flag.NArg() == 1 {
		group = must(c.NewGroup(ctx))
	} else {
		owner, id, err := client.ParseGroupName(flag.Arg(1))
		group = must(c.Group(owner, id), err)
		fmt.Println("waiting to be let in...")
	}
	chat := must(history.Open(ctx, group, "chat", nil))
	fmt.Println("to join, run: groupchat KEYFILE", group)
	go show(ctx, chat)

	commands := map[string]func(context.Context, ...crypto.PublicKey) error{"/add": group.Add, "/remove": group.Remove}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		word, rest, _ := strings.Cut(lines.Text(), " ")
		member, err := crypto.ParsePublicKey(rest)
		if command := commands[word]; command == nil {
			err = chat.Append(ctx, lines.Bytes())
		} else if err == nil {
			err = command(ctx, member)
		} else {
			err = fmt.Errorf("%s needs a key of 64 hexadecimal digits", word)
		}
		if err != nil {
			fmt.Println(err)
		}
	}
}

// show prints the last 50 messages, and then the new ones.
func show(ctx context.Context, chat *history.Log) {
	page := must(chat.Latest(ctx, 50))
	for _, e := range page.Entries {
		printEntry(e)
	}
	for e, err := range chat.Read(ctx, page.Cursor()) {
		printEntry(must(e, err))
	}
}

func printEntry(e *history.Entry) {
	if e.Gap {
		fmt.Println("(some messages are missing)")
	}
	for _, item := range e.Items {
		fmt.Printf("%s %.8s: %q\n", e.Time.Format("15:04"), e.From, item)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
