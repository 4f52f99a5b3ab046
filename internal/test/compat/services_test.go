//go:build long || medium

package compat

import (
	"context"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// services is a relay and its clients, with what testdata/services_test.go wrote.
type services struct {
	*rig
	ctx    context.Context
	state  inbox.State
	pushes <-chan []byte
	link   *client.Link // has one use left
}

// A storeTest gets the directory of a relay's store, and the pushes that the relay sends.
type storeTest func(ctx context.Context, t *testing.T, dir string, pushes <-chan []byte)

// eachStore runs a test in a folder of each release's data, once for the relay's store and once for its backup.
func eachStore(t *testing.T, commits []string, folder string, test storeTest) {
	for _, commit := range commits {
		for _, dir := range []string{"relay", "backup/store"} {
			t.Run(commit+"/"+dir, func(t *testing.T) {
				t.Chdir(unpackFolder(t, commit, folder))
				pushes := servePushes(t) // any message to the subscriber causes one
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(time.Until(written) + time.Hour)
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					test(ctx, t, dir, pushes)
				})
			})
		}
	}
}

// expectPushes checks how many pushes arrive in five minutes, and returns the last.
func expectPushes(t *testing.T, pushes <-chan []byte, want int) (body []byte) {
	t.Helper()
	time.Sleep(5 * time.Minute)
	require.Len(t, pushes, want)
	for range want {
		body = <-pushes
	}
	return body
}

// withServices runs a test for the store and for the backup of each release.
func withServices(t *testing.T, test func(*testing.T, *services)) {
	eachStore(t, WithFiles, "services", func(ctx context.Context, t *testing.T, dir string, pushes <-chan []byte) {
		test(t, &services{
			rig:    newServiceRig(t, dir),
			ctx:    ctx,
			pushes: pushes,
			state:  openStore(t, "clients").State(),
			link:   must(client.ParseLink(string(must(os.ReadFile("link"))))),
		})
	})
}

// login returns a client with its released records, and its handle for the group.
func (s *services) login(who *crypto.Identity) (*client.Client, *client.Group) {
	c := s.client(client.Config{Identity: who, Store: s.state})
	return c, c.Group(s.link.Owner, s.link.Group)
}

func TestReleasedStoredFile(t *testing.T) {
	testenv.Long(t)
	withServices(t, func(t *testing.T, s *services) {
		c, _ := s.login(joined)
		ref := must(files.ParseRef(string(must(os.ReadFile("file")))))
		f := must(files.Open(s.ctx, c, ref))
		defer f.Close()
		assert.Equal(t, "a.txt", f.Name)
		assert.Equal(t, "text/plain", f.Type)
		assert.Equal(t, attachment, string(must(io.ReadAll(f))))

		require.NoError(t, files.Erase(s.ctx, c, ref.Token()))
		_, err := files.Open(s.ctx, c, ref)
		assert.ErrorIs(t, err, files.ErrNotFound)
	})
}

func TestReleasedCursorOfPage(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		_, group := s.login(maker)
		var cursor history.Cursor
		require.NoError(t, cursor.UnmarshalText(must(os.ReadFile("cursor"))))
		require.NoError(t, must(history.Open(s.ctx, group, "chat", nil)).Append(s.ctx, []byte("four")))
		assert.Equal(t, []string{"four"}, readChat(s.ctx, t, group, cursor))
	})
}

func TestReleasedLinksOfMaker(t *testing.T) {
	testenv.Long(t)
	withServices(t, func(t *testing.T, s *services) {
		_, group := s.login(maker)
		links := must(group.Links(s.ctx))
		require.Len(t, links, 3)
		open, guarded, revoked := links[0], links[1], links[2]
		assert.Equal(t, s.link.URL(), open.Link.URL())
		assert.Equal(t, 2, open.Uses)
		require.Len(t, open.Admitted, 1)
		assert.Equal(t, joined.Public(), open.Admitted[0].From)
		assert.True(t, guarded.Link.Approval)
		assert.NoError(t, guarded.Err)
		assert.ErrorIs(t, revoked.Err, client.ErrLinkRevoked)

		join := func(who *crypto.Identity, link *client.Link) error {
			c := s.client(client.Config{Identity: who})
			_, err := must(c.JoinGroup(s.ctx, link, "New")).Wait(s.ctx)
			return err
		}
		assert.NoError(t, join(identity(40), s.link))
		assert.ErrorIs(t, join(identity(41), s.link), client.ErrLinkUsedUp)
		assert.ErrorIs(t, join(identity(42), revoked.Link), client.ErrLinkRevoked)
		assert.ErrorIs(t, join(declined, guarded.Link), client.ErrJoinDeclined)
	})
}

func TestReleasedRequestsToJoin(t *testing.T) {
	testenv.Long(t)
	withServices(t, func(t *testing.T, s *services) {
		// The maker's record is read before the newcomer can repeat the request.
		_, group := s.login(maker)
		requests := must(group.JoinRequests(s.ctx))
		require.Len(t, requests, 1)
		assert.Equal(t, waiting.Public(), requests[0].From)
		assert.Equal(t, "Waiting", requests[0].Name)

		pendingJoin := func(who *crypto.Identity) *client.PendingJoin {
			c, _ := s.login(who)
			pending := must(c.PendingJoins(s.ctx))
			require.Len(t, pending, 1)
			assert.Equal(t, "Guarded", pending[0].Link.Name)
			return pending[0]
		}
		assert.ErrorIs(t, pendingJoin(declined).Err, client.ErrJoinDeclined)
		pending := pendingJoin(waiting)
		require.NoError(t, group.Approve(s.ctx, waiting.Public()))
		assert.Equal(t, []string{"one", "two", "three"}, readChat(s.ctx, t, must(pending.Wait(s.ctx)), history.Cursor{}))
	})
}

func TestReleasedPushSubscription(t *testing.T) {
	testenv.Long(t)
	withServices(t, func(t *testing.T, s *services) {
		must(s.client(client.Config{Identity: muted}).Send(s.ctx, joined.Public(), client.Text("muted")))
		expectPushes(t, s.pushes, 0)
		sender, group := s.login(maker)
		must(sender.Send(s.ctx, joined.Public(), client.Text("letter")))
		letter := expectPushes(t, s.pushes, 1)
		require.NoError(t, must(history.Open(s.ctx, group, "chat", nil)).Append(s.ctx, []byte("entry")))
		entry := expectPushes(t, s.pushes, 1)

		c, group := s.login(joined)
		chat := must(history.Open(s.ctx, group, "chat", nil))
		assert.Equal(t, "letter", must(push.Open(c, letter)).Letter.Text())
		assert.Equal(t, [][]byte{[]byte("entry")}, must(push.Open(c, entry, chat)).Entry.Items)
	})
}
