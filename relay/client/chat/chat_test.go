package chat_test

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestTheOwnerDeletesAMembersFile(t *testing.T) {
	ctx := t.Context()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer relay.Close()
	ann := connect(ctx, relay)
	defer ann.Close()
	bot := connect(ctx, relay)
	defer bot.Close()
	group, err := ann.NewGroup(ctx)
	require.NoError(t, err)
	anns, err := chat.Open(ctx, ann, group, nil)
	require.NoError(t, err)
	require.NoError(t, group.Add(ctx, bot.Key()))
	bots, err := chat.Open(ctx, bot, bot.Group(group.Owner(), group.ID()), &chat.Options{Name: "Bot"})
	require.NoError(t, err)

	_, err = bots.Post(ctx, strings.Repeat("a", chat.MaxSize))
	require.ErrorIs(t, err, client.ErrTooLarge)
	posted, err := bots.PostFile(ctx, strings.NewReader("content"), &files.Options{Name: "a.txt"})
	require.NoError(t, err)
	var m chat.Message
	for m, err = range anns.Read(ctx, history.Cursor{}) {
		break
	}
	require.NoError(t, err)
	posted.Time = m.Time
	posted.Cursor = m.Cursor
	require.Equal(t, posted, m)

	ref, err := files.ParseRef(m.File.Ref)
	require.NoError(t, err)
	file, err := files.Open(ctx, ann, ref)
	require.NoError(t, err)
	defer file.Close()
	content, err := io.ReadAll(file)
	require.NoError(t, err)
	require.Equal(t, "content", string(content))

	withoutToken, err := bots.Queue(ctx, "", &chat.File{Ref: m.File.Ref})
	require.NoError(t, err)
	require.NoError(t, withoutToken.Wait(ctx))
	require.ErrorIs(t, anns.Delete(ctx, chat.Message{ID: withoutToken.ID}), chat.ErrFileKept)
	require.NoError(t, anns.Delete(ctx, m))
	_, err = files.Open(ctx, ann, ref)
	require.ErrorIs(t, err, files.ErrNotFound)
}

func TestResumingInsideAnEntryMissesNothing(t *testing.T) {
	ctx := t.Context()
	relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer relay.Close()
	ann := connect(ctx, relay)
	defer ann.Close()
	group, err := ann.NewGroup(ctx)
	require.NoError(t, err)
	room, err := chat.Open(ctx, ann, group, nil)
	require.NoError(t, err)
	log, err := history.Open(ctx, group, chat.LogName, nil)
	require.NoError(t, err)
	require.NoError(t, log.Append(ctx, []byte("a")))
	require.NoError(t, log.Append(ctx, []byte("b"), []byte("c"), chat.Message{Name: "Ann"}.Encode()))
	require.NoError(t, log.Append(ctx, []byte("d")))

	var resumed []string
	for m, err := range room.Read(ctx, history.Cursor{}) {
		require.NoError(t, err)
		if m.Text == "d" {
			break
		}
		for next, err := range room.Read(ctx, m.Cursor) {
			require.NoError(t, err)
			resumed = append(resumed, next.Text)
			break
		}
	}
	require.Equal(t, []string{"b", "b", "d"}, resumed)
}

func TestAnInterruptedDeletionLosesNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isBusy atomic.Bool
		var config node.Config
		config.Policy.Publish = func(_ context.Context, info relay.SendInfo) error {
			if info.To.Realm == relay.RealmFile && isBusy.Load() {
				return &relay.Refusal{Code: relay.CodeOverloaded}
			}
			return nil
		}
		team := newTeam(t, config)
		ann := team.members["ann"]
		require.NoError(t, team.attach(t.Context(), ann, step{Files: []string{"secret"}, Label: "regret"}))

		isBusy.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := ann.delete(ctx, team.ids["regret"])
		require.Error(t, err)
		isBusy.Store(false)
		_, err = ann.delete(t.Context(), team.ids["regret"])
		require.NoError(t, err)
		stored, err := team.storedFiles(t.Context(), ann)
		require.NoError(t, err)
		require.Empty(t, stored)
	})
}

// An outage makes all calls of a store fail while it lasts.
type outage struct{ atomic.Bool }

func (o *outage) Enter(faulty.Site, ...faulty.Mode) faulty.Mode {
	if o.Load() {
		return faulty.Once
	}
	return faulty.Works
}

func TestQueuedMessagesOutlastAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, down := t.Context(), new(outage)
		relay, err := node.New(node.Config{Identity: newIdentity(), Store: faulty.NewDatabase(down), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer relay.Close()
		ann := connect(ctx, relay)
		defer ann.Close()
		group, err := ann.NewGroup(ctx)
		require.NoError(t, err)
		room, err := chat.Open(ctx, ann, group, nil)
		require.NoError(t, err)

		down.Store(true)
		time.AfterFunc(5*time.Minute, func() { down.Store(false) })
		texts := []string{"one", "two", "three"}
		for _, text := range texts {
			_, err := room.Queue(ctx, text, nil)
			require.NoError(t, err)
		}
		require.NoError(t, ann.Flush(ctx))
		require.False(t, down.Load())
		var read []string
		for m, err := range room.Read(ctx, history.Cursor{}) {
			require.NoError(t, err)
			if read = append(read, m.Text); len(read) == len(texts) {
				break
			}
		}
		require.Equal(t, texts, read)
	})
}
