// Movingbot is a member of a group that follows its moves, using only public packages. It prints each text of the chat,
// and answers "ping X" with "pong X".
//
//	movingbot IDENTITY URL OWNER/ID
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/state"
)

type bot struct {
	identity *crypto.Identity
	store    *state.Store
	owner    crypto.PublicKey
	group    crypto.GroupID
	cursor   history.Cursor
}

func main() {
	var b bot
	var err error
	b.identity, err = crypto.LoadIdentity(os.Args[1])
	check(err)
	b.store, err = state.Open(os.Args[1] + ".bot")
	check(err)
	b.owner, b.group, err = client.ParseGroupName(os.Args[3])
	check(err)

	ctx := context.Background()
	err = b.serve(ctx, os.Args[2], nil)
	var moved *client.MovedError
	for errors.As(err, &moved) {
		err = b.serve(ctx, moved.URL, &moved.RelayKey)
	}
	check(err)
}

// serve reads and answers at one relay.
func (b *bot) serve(ctx context.Context, url string, relayKey *crypto.PublicKey) error {
	config, err := dial.Config(url, b.identity, nil)
	if err != nil {
		return err
	}
	config.Store = b.store
	config.Relay = relayKey
	c, err := client.New(ctx, config)
	if err != nil {
		return err
	}
	defer c.Close()
	room, err := chat.Open(ctx, c, c.Group(b.owner, b.group), &chat.Options{Name: "Bot"})
	if err != nil {
		return err
	}
	for m, err := range room.Read(ctx, b.cursor) {
		if err != nil {
			return err
		}
		b.cursor = m.Cursor
		fmt.Println(m.Text)
		if rest, ok := strings.CutPrefix(m.Text, "ping "); ok {
			if _, err := room.Post(ctx, "pong "+rest); err != nil {
				return err
			}
		}
	}
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
