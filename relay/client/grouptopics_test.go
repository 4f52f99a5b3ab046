package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A topicsScene has two members of a group and a stranger.
type topicsScene struct {
	*testing.T
	ann, bob, stranger *Client
	anns, bobs         *Group
}

func withTopicsScene(t *testing.T, test func(*topicsScene)) {
	bubble(t, func(t *testing.T, r *rig) {
		s, bob := &topicsScene{T: t}, testenv.NumberedIdentity(2)
		s.ann, s.bob = r.client(testenv.NumberedIdentity(1), acceptAll), r.client(bob, acceptAll)
		s.stranger = r.client(testenv.NumberedIdentity(3), acceptAll)
		var err error
		s.anns, err = s.ann.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, s.anns.Add(t.Context(), bob.Public()))
		time.Sleep(time.Second)
		s.bobs = s.bob.Group(s.anns.Owner(), s.anns.ID())
		test(s)
	})
}

// received returns the publications that arrive within a second.
func (s *topicsScene) received(from *stream) (all []*Publication) {
	ctx, cancel := context.WithTimeout(s.Context(), time.Second)
	defer cancel()
	for p, err := range from.publications(ctx) {
		if err == nil {
			all = append(all, p)
		}
	}
	return all
}

// expectSealed checks that a stranger has seen n publications, which are all sealed for the group.
func (s *topicsScene) expectSealed(seen []*Publication, n int) {
	require.Len(s, seen, n)
	for _, p := range seen {
		id, _, err := crypto.ParseGroupHead(p.Data)
		require.NoError(s, err)
		assert.Equal(s, s.anns.ID(), id)
		assert.NotContains(s, string(p.Data), "open")
	}
}

func TestGroupTopicsAlwaysSeal(t *testing.T) {
	for _, names := range []Names{NamesClear, NamesBlinded, NamesFlat} {
		withTopicsScene(t, func(s *topicsScene) {
			ctx := s.Context()
			all, err := s.stranger.Subscribe(ctx, "#")
			require.NoError(s, err)
			_, err = s.anns.Topics(names).Publish(ctx, "doors/front", []byte("open"), Retain())
			require.NoError(s, err)

			sub, err := s.bobs.Topics(names).Subscribe(ctx, "doors/+")
			require.NoError(s, err)
			synctest.Wait() // or the next publication could overtake the retained value
			options := []SendOption{NoWait(), nil}
			_, err = s.anns.Topics(names).Publish(ctx, "doors/back", []byte("opened"), options[:1]...)
			require.NoError(s, err)
			assert.Nil(s, options[1], "the caller's slice was changed")

			seen := s.received(&all.stream)
			s.expectSealed(seen, 2)
			assert.Equal(s, names == NamesClear, seen[1].Topic == "doors/back")
			_, err = s.stranger.Publish(ctx, seen[1].Topic, []byte("forged"))
			require.NoError(s, err)

			got := s.received(&sub.stream)
			require.Len(s, got, 2)
			assert.Equal(s, "open", string(got[0].Data))
			assert.True(s, got[0].Retained)
			assert.Equal(s, "opened", string(got[1].Data))
		})
	}
}

func TestGroupTopicsRoom(t *testing.T) {
	withTopicsScene(t, func(s *topicsScene) {
		ctx := s.Context()
		anns, err := s.anns.Topics(NamesBlinded).JoinRoom(ctx, "hall")
		require.NoError(s, err)
		bobs, err := s.bobs.Topics(NamesBlinded).JoinRoom(ctx, "hall")
		require.NoError(s, err)
		strangers, err := s.stranger.JoinRoom(ctx, "hall")
		require.NoError(s, err)

		_, err = strangers.Send(ctx, []byte("forged"))
		require.NoError(s, err)
		_, err = anns.Send(ctx, []byte("open"))
		require.NoError(s, err)
		_, err = anns.Send(ctx, []byte("opened"))
		require.NoError(s, err)

		s.expectSealed(s.received(&strangers.stream), 2)
		got := s.received(&bobs.stream)
		require.Len(s, got, 2)
		assert.Equal(s, "open", string(got[0].Data))
		assert.Equal(s, "opened", string(got[1].Data))
	})
}

func TestGroupTopicsWithoutKey(t *testing.T) {
	withTopicsScene(t, func(s *topicsScene) {
		ctx := s.Context()
		all, err := s.ann.Subscribe(ctx, "#")
		require.NoError(s, err)
		topics := s.stranger.Group(s.anns.Owner(), s.anns.ID()).Topics(NamesClear)
		_, err = topics.Publish(ctx, "door", []byte("open"))
		assert.ErrorIs(s, err, ErrNoGroupKey)
		_, err = topics.Subscribe(ctx, "door")
		assert.ErrorIs(s, err, ErrNoGroupKey)
		_, err = topics.JoinRoom(ctx, "hall")
		assert.ErrorIs(s, err, ErrNoGroupKey)
		assert.Empty(s, s.received(&all.stream))
	})
}
