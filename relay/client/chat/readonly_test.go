package chat_test

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestAReaderInAChat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		relay, err := node.New(node.Config{Identity: newIdentity(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer relay.Close()
		ann := connect(ctx, relay)
		defer ann.Close()
		bob := connect(ctx, relay)
		defer bob.Close()
		group, err := ann.NewReadOnlyGroup(ctx)
		require.NoError(t, err)
		_, err = chat.Open(ctx, ann, group, &chat.Options{Title: "News"})
		require.NoError(t, err)
		require.NoError(t, group.Add(ctx, bob.Key()))

		bobs, err := chat.Open(ctx, bob, bob.Group(group.Owner(), group.ID()), &chat.Options{Name: "Bob"})
		require.NoError(t, err)
		require.Equal(t, "News", bobs.Title().Text)
		require.NoError(t, bobs.Introduce(ctx))
		_, err = bobs.Post(ctx, "text")
		require.ErrorIs(t, err, client.ErrReadOnly)
		_, err = bobs.PostFile(ctx, iotest.ErrReader(errors.New("the upload has begun")), nil)
		require.ErrorIs(t, err, client.ErrReadOnly)

		require.NoError(t, group.SetAdmins(ctx, bob.Key()))
		posted, err := bobs.PostFile(ctx, strings.NewReader("content"), nil)
		require.NoError(t, err)

		// The refused deletion must not cost the message its file.
		require.NoError(t, group.SetAdmins(ctx))
		require.ErrorIs(t, bobs.Delete(ctx, posted), client.ErrReadOnly)
		ref, err := files.ParseRef(posted.File.Ref)
		require.NoError(t, err)
		file, err := files.Open(ctx, bob, ref)
		require.NoError(t, err)
		defer file.Close()
		content, err := io.ReadAll(file)
		require.NoError(t, err)
		require.Equal(t, "content", string(content))
	})
}
