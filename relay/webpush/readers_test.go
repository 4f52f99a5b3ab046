package webpush

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func (p *person) chatOf(g *client.Group) *history.Log {
	log, err := history.Open(p.w.Context(), p.Group(g.Owner(), g.ID()), "chat", nil)
	require.NoError(p.w, err)
	return log
}

func TestAGuestWhoOnlyReadsGetsHistoryFilesAndPushes(t *testing.T) {
	inWorld(t, false, func(s *relay.Server) {
		s.Files = new(blob.Memory)
		s.Policy.Push = allowPush
		s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
			if c.Token != "ann" {
				return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated}
			}
			return relay.Permit{Sponsor: "ann"}, nil
		}
		s.AuthenticateSponsor = func(context.Context, string) (relay.Permit, error) { return relay.Permit{}, nil }
	}, func(w *world) {
		ann := w.offlinePerson(testenv.Identity(w), 0).withToken("ann").logIn()
		group, err := ann.NewReadOnlyGroup(w.Context())
		require.NoError(w, err)
		ann.openChat()
		ref, err := files.Put(w.Context(), ann.Client, strings.NewReader("content"), nil)
		require.NoError(w, err)
		ann.post(ref.String())
		link, err := group.NewLink(w.Context(), client.LinkOptions{})
		require.NoError(w, err)
		link, err = client.ParseLink(link.URL())
		require.NoError(w, err)
		require.True(w, link.ReadOnly())

		bob := w.offlinePerson(testenv.Identity(w), 0).withToken(link.Pass()).logIn()
		join, err := bob.JoinGroup(w.Context(), link, "Bob")
		require.NoError(w, err)
		joined, err := join.Wait(w.Context())
		require.NoError(w, err)
		require.False(w, joined.CanWrite())
		bob.openChat()
		page, err := bob.chat.Latest(w.Context(), 1)
		require.NoError(w, err)
		require.Equal(w, ref.String(), string(page.Entries[0].Items[0]))
		file, err := files.Open(w.Context(), bob.Client, ref)
		require.NoError(w, err)
		content, err := io.ReadAll(file)
		require.NoError(w, err)
		require.NoError(w, file.Close())
		require.Equal(w, "content", string(content))

		time.Sleep(time.Minute)
		bob.subscribe(bob.chat).logOut()
		ann.post("after")
		require.Equal(w, []shown{{"after", 1}}, bob.pushes(time.Minute))
	})
}

func TestAReaderMutesAndLeavesOneOfTwoGroups(t *testing.T) {
	testenv.Long(t)
	inWorld(t, false, nil, func(w *world) {
		ann := w.person(0)
		phone := w.person(0)
		newGroup := func() *client.Group {
			g, err := ann.NewReadOnlyGroup(w.Context())
			require.NoError(w, err)
			ann.chatOf(g)
			require.NoError(w, g.Add(w.Context(), phone.key))
			return g
		}
		kept := newGroup()
		dropped := newGroup()
		subscribeToBoth := func(device *person) {
			time.Sleep(time.Minute)
			device.subscribe(device.chatOf(kept), device.chatOf(dropped)).logOut()
		}
		subscribeToBoth(phone)
		laptop := w.offlinePerson(phone.config.Identity, 0)
		laptop.endpoint += "-laptop"
		subscribeToBoth(laptop.logIn())
		expectOnlyKept := func() {
			w.Helper()
			require.NoError(w, ann.chatOf(dropped).Append(w.Context(), []byte("dropped")))
			require.NoError(w, ann.chatOf(kept).Append(w.Context(), []byte("kept")))
			require.Equal(w, []shown{{"kept", 1}}, phone.pushes(time.Minute))
			require.Equal(w, []shown{{"kept", 1}}, laptop.pushes(time.Minute))
		}

		phone.logIn()
		phone.subscribe(phone.chatOf(kept)).logOut()
		expectOnlyKept()

		require.NoError(w, phone.logIn().Group(ann.key, dropped.ID()).Leave(w.Context()))
		time.Sleep(time.Minute)
		phone.logOut()
		require.Empty(w, dropped.Members())
		require.NoError(w, laptop.logIn().SyncGroups(w.Context()))
		require.Len(w, laptop.Groups(), 1)
		laptop.logOut()
		expectOnlyKept()
	})
}
