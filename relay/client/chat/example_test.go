package chat_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

// A bot joins a group by a link, and answers there and in a chat between two.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer relay.Close()
	ann := connect(ctx, relay)
	defer ann.Close()
	bot := connect(ctx, relay)
	defer bot.Close()

	// Ann does this in the messenger.
	group, err := ann.NewGroup(ctx)
	check(err)
	room, err := chat.Open(ctx, ann, group, &chat.Options{Name: "Ann", Title: "Family"})
	check(err)
	link, err := group.NewLink(ctx, client.LinkOptions{})
	check(err)

	go pingBot(ctx, bot, link.URL())

	awaitIntroduction(ctx, group, bot.Key())
	_, err = room.Post(ctx, "ping")
	check(err)
	for m, err := range room.Read(ctx, room.End()) {
		check(err)
		fmt.Printf("%s in %s: %s\n", m.Name, m.Title, m.Text)
		if m.From == bot.Key() {
			break
		}
	}

	_, err = ann.Send(ctx, bot.Key(), client.Text("ping"))
	check(err)
	for letter, err := range ann.Messages(ctx) {
		check(err)
		fmt.Println(letter.Text())
		break
	}
	// Output:
	// Ann in Family: ping
	// Bot in Family: pong, Ann
	// pong
}

// pingBot answers in the group of an invitation link, and in chats between two.
func pingBot(ctx context.Context, bot *client.Client, invitation string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go bot.Handle(ctx, func(ctx context.Context, letter *client.Letter) error {
		if letter.Text() != "ping" {
			return nil
		}
		if _, err := bot.Send(ctx, letter.From, client.Text("pong")); err != nil {
			log.Print("cannot answer: ", err)
		}
		return nil // an error would end Handle, and the letter would come again
	}, client.Concurrently(16))

	link, err := client.ParseLink(invitation)
	if err != nil {
		return err
	}
	request, err := bot.JoinGroup(ctx, link, "Bot")
	if err != nil {
		return err
	}
	group, err := request.Wait(ctx) // until the link's maker is online
	if err != nil {
		return err
	}
	room, err := chat.Open(ctx, bot, group, &chat.Options{Name: "Bot"})
	if err != nil {
		return err
	}
	for m, err := range room.Read(ctx, room.End()) {
		if err != nil {
			return err
		}
		if m.From == bot.Key() || m.Former || m.Text != "ping" {
			continue
		}
		if _, err := room.Post(ctx, "pong, "+m.Name); err != nil {
			log.Print("cannot answer: ", err)
		}
	}
	return nil
}

// awaitIntroduction waits until a member has opened the chat, and so reads what is posted from then on.
func awaitIntroduction(ctx context.Context, group *client.Group, member crypto.PublicKey) {
	entries, err := history.Open(ctx, group, chat.LogName, nil)
	check(err)
	for e, err := range entries.Read(ctx, history.Cursor{}) {
		check(err)
		if e.From == member {
			return
		}
	}
}

// connect logs in at a relay in this process. For one elsewhere, see package dial.
func connect(ctx context.Context, relay *node.Node) *client.Client {
	c, err := client.New(ctx, &client.Config{Identity: newIdentity(), Dial: relay.Dialer("brep")})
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
