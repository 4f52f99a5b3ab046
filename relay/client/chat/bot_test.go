package chat_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

// A botUser can log in several times, at any relay.
type botUser struct {
	t      *testing.T
	config client.Config
}

func newBotUser(t *testing.T) botUser {
	config := client.Config{Identity: newIdentity(), Store: inbox.NewMemoryState(nil), Logger: slog.New(slog.DiscardHandler)}
	return botUser{t: t, config: config}
}

func (u botUser) at(n *node.Node) *client.Client {
	u.config.Dial = n.Dialer("brep")
	c, err := client.New(u.t.Context(), &u.config)
	require.NoError(u.t, err)
	u.t.Cleanup(func() { c.Close() })
	return c
}

func newBotRelay(t *testing.T) *node.Node {
	limits := relay.Limits{Dialects: map[string]relay.DialectLimits{"brep": {InboxPerSender: 4}}}
	n, err := node.New(node.Config{Identity: newIdentity(), Limits: limits, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}

func startBot(t *testing.T, bot *client.Client, link *client.Link) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- pingBot(t.Context(), bot, link.URL()) }()
	time.Sleep(30 * time.Second)
	return ended
}

// pingAs posts "ping" under a name, and returns all answers that the chat has.
func pingAs(t *testing.T, c *client.Client, group *client.Group, name string) (answers []string) {
	room, err := chat.Open(t.Context(), c, group, &chat.Options{Name: name})
	require.NoError(t, err)
	_, err = room.Post(t.Context(), "ping")
	require.NoError(t, err)
	time.Sleep(time.Second)
	page, err := room.Latest(t.Context(), 100)
	require.NoError(t, err)
	for _, m := range page.Messages() {
		if m.Name == "Bot" {
			answers = append(answers, m.Text)
		}
	}
	return answers
}

func TestBotOutlastsItsUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		n := newBotRelay(t)
		ann, bot := newBotUser(t).at(n), newBotUser(t).at(n)
		blocker, absent := newBotUser(t).at(n), newBotUser(t).at(n)
		group, err := ann.NewGroup(ctx)
		require.NoError(t, err)
		pingAs(t, ann, group, "before it joined")
		link, err := group.NewLink(ctx, client.LinkOptions{})
		require.NoError(t, err)

		require.NoError(t, blocker.Block(ctx, bot.Key()))
		for _, c := range []*client.Client{blocker, absent} {
			_, err = c.Send(ctx, bot.Key(), client.Text("ping"))
			require.NoError(t, err)
		}
		absent.Close()
		for err == nil { // until the inbox is full
			_, err = bot.Send(ctx, absent.Key(), client.Text("filler"))
		}
		startBot(t, bot, link)

		_, err = ann.Send(ctx, bot.Key(), client.Text("ping"))
		require.NoError(t, err)
		for letter, err := range ann.Messages(ctx) {
			require.NoError(t, err)
			require.Equal(t, "pong", letter.Text())
			break
		}
		pingAs(t, ann, group, strings.Repeat("n", chat.MaxSize-len(chat.Message{Text: "ping"}.Encode())))
		pingAs(t, bot, bot.Group(group.Owner(), group.ID()), "itself")
		require.Equal(t, []string{"pong, Ann"}, pingAs(t, ann, group, "Ann"))
	})
}

func TestBotAfterARestartAndAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		former, next := newBotRelay(t), newBotRelay(t)
		annUser, botUser := newBotUser(t), newBotUser(t)
		ann, bot := annUser.at(former), botUser.at(former)
		group, err := ann.NewGroup(ctx)
		require.NoError(t, err)
		link, err := group.NewLink(ctx, client.LinkOptions{})
		require.NoError(t, err)
		startBot(t, bot, link)
		pingAs(t, ann, group, "1")
		bot.Close()
		bot = botUser.at(former)
		ended := startBot(t, bot, link)
		require.Equal(t, []string{"pong, 1", "pong, 2"}, pingAs(t, ann, group, "2"))

		ann.Close()
		ann = annUser.at(next)
		group = ann.Group(group.Owner(), group.ID())
		require.NoError(t, group.Move(ctx))
		annUser.config.Store = nil
		_, err = group.AnnounceMove(ctx, annUser.at(former), "wss://next.example")
		require.NoError(t, err)
		require.ErrorAs(t, <-ended, new(*client.MovedError))
		bot.Close()
		bot = botUser.at(former)
		require.ErrorAs(t, <-startBot(t, bot, link), new(*client.MovedError))
		bot.Close()

		link, err = group.NewLink(ctx, client.LinkOptions{})
		require.NoError(t, err)
		startBot(t, botUser.at(next), link)
		require.Equal(t, []string{"pong, 3"}, pingAs(t, ann, group, "3"))
	})
}

func TestAnAdminErasesNoFileAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		former, annUser := newBotRelay(t), newBotUser(t)
		ann, admin := annUser.at(former), newBotUser(t).at(former)
		group, err := ann.NewGroup(ctx)
		require.NoError(t, err)
		require.NoError(t, group.Add(ctx, admin.Key()))
		require.NoError(t, group.SetAdmins(ctx, admin.Key()))
		anns, err := chat.Open(ctx, ann, group, nil)
		require.NoError(t, err)
		posted, err := anns.PostFile(ctx, strings.NewReader("content"), nil)
		require.NoError(t, err)
		admins, err := chat.Open(ctx, admin, admin.Group(group.Owner(), group.ID()), nil)
		require.NoError(t, err)

		ann.Close()
		group = annUser.at(newBotRelay(t)).Group(group.Owner(), group.ID())
		require.NoError(t, group.Move(ctx))
		annUser.config.Store = nil
		_, err = group.AnnounceMove(ctx, annUser.at(former), "wss://next.example")
		require.NoError(t, err)

		require.ErrorAs(t, admins.Delete(ctx, posted), new(*client.RefusedError))
		ref, err := files.ParseRef(posted.File.Ref)
		require.NoError(t, err)
		file, err := files.Open(ctx, admin, ref)
		require.NoError(t, err)
		require.NoError(t, file.Close())
	})
}
