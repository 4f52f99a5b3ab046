package webpush

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestAGuestsPushesEndWithItsAdmission(t *testing.T) {
	var isSponsorGone atomic.Bool
	refused := &relay.Refusal{Code: relay.CodeNotAuthenticated}
	inWorld(t, false, func(s *relay.Server) {
		s.Policy.Push = allowPush
		s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
			if c.Token != "ann" {
				return relay.Permit{}, refused
			}
			return relay.Permit{Sponsor: "ann"}, nil
		}
		s.AuthenticateSponsor = func(context.Context, string) (relay.Permit, error) {
			if isSponsorGone.Load() {
				return relay.Permit{}, refused
			}
			return relay.Permit{}, nil
		}
	}, func(w *world) {
		ann := w.offlinePerson(testenv.Identity(w), 0).withToken("ann").logIn()
		link, err := ann.group().NewLink(w.Context(), client.LinkOptions{})
		require.NoError(w, err)
		bob := w.offlinePerson(testenv.Identity(w), 0).withToken(link.Pass()).logIn()
		join, err := bob.JoinGroup(w.Context(), link, "Bob")
		require.NoError(w, err)
		_, err = join.Wait(w.Context())
		require.NoError(w, err)
		time.Sleep(time.Minute)
		bob.subscribe().logOut()
		pushes := func() int {
			ann.send(bob, "hello")
			return len(bob.requests(time.Minute))
		}

		require.Equal(w, 1, pushes())
		isSponsorGone.Store(true)
		require.Zero(w, pushes())
		isSponsorGone.Store(false)
		require.Equal(w, 1, pushes())
		require.NoError(w, admin.New(admin.Config{Server: w.nodes[0]}).RemoveGuest(w.Context(), bob.key))
		require.Zero(w, pushes())
	})
}
