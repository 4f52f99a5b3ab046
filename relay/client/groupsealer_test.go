package client

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// loseLetters makes a client miss its sealed letters while losing is set.
func loseLetters(losing *atomic.Bool) func(*Config) {
	return filterIncoming(func(f *frame.Brep) bool { return f.Type != frame.TypeSealed || !losing.Load() })
}

func TestRemovedMemberCannotPublish(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		owner := newOwner(t, r)
		bob, carol := owner.invite(t, 2), owner.invite(t, 3, ignoreSignals)
		retain(t, bob.Client, bob.Group, "before", "from bob", NamesClear)
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		quiesce()
		subs := []*Subscription{owner.listen(t, "#", NamesClear), bob.listen(t, "#", NamesClear)}
		for _, s := range subs {
			require.Equal(t, []string{"from bob"}, words(told(t, s)))
		}

		carol.say(t, "door", "open", NamesClear)
		retain(t, carol.Client, carol.Group, "door", "", NamesClear)
		retain(t, carol.Client, carol.Group, "door", "open", NamesClear)
		retain(t, bob.Client, bob.Group, "before", "", NamesClear)
		for _, s := range subs {
			all := told(t, s)
			require.Equal(t, []string{""}, words(all))
			require.Equal(t, bob.key, all[0].From)
		}
		require.EqualValues(t, 3, bob.Stats().Dropped)
		require.Empty(t, told(t, bob.listen(t, "door", NamesClear)))
	})
}

func TestRemovedMemberCannotWipeRetainedValue(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		owner := newOwner(t, r)
		bob, carol := owner.invite(t, 2), owner.invite(t, 3, ignoreSignals)
		write := func(m *teammate, text string) { retain(t, m.Client, m.Group, "door", text, NamesClear) }
		newcomerGets := func() []string {
			time.Sleep(3 * time.Second)
			s := bob.listen(t, "door", NamesClear)
			defer s.Close()
			return words(told(t, s))
		}
		write(owner, "shut")
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		quiesce()
		for _, text := range []string{"open", ""} {
			write(carol, text)
			require.Equal(t, []string{"shut"}, newcomerGets())
		}

		s := bob.listen(t, "door", NamesClear)
		require.Len(t, told(t, s), 1)
		for range 20 {
			write(carol, "open")
		}
		require.Equal(t, []string{"shut"}, newcomerGets())
		require.Len(t, told(t, s), 1, "one restoration for the burst")

		// A value that a member has replaced or cleared does not come back.
		write(carol, "open")
		write(bob, "locked")
		require.Equal(t, []string{"locked"}, newcomerGets())
		write(carol, "open")
		require.Equal(t, []string{"locked"}, newcomerGets())
		write(bob, "")
		write(carol, "open")
		require.Empty(t, newcomerGets())
	})
}

func TestRemovalEndsSubscriptions(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		owner := newOwner(t, r)
		bob := owner.invite(t, 2)
		s, other := bob.listen(t, "door", NamesBlinded), listen(t, bob.Client, "news")
		room, err := bob.JoinRoom(t.Context(), "r", bob.reading(NamesClear))
		require.NoError(t, err)
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		quiesce()
		require.ErrorIs(t, s.feed.Err(), ErrRemoved)
		require.ErrorIs(t, room.feed.Err(), ErrRemoved)
		require.NoError(t, other.feed.Err())
		require.Equal(t, 1, bob.subs.Size().Keys)
	})
}

func TestPublicationBeforeItsKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var losing atomic.Bool
		owner := newOwner(t, r)
		bob := owner.invite(t, 2, loseLetters(&losing))
		losing.Store(true)
		require.NoError(t, owner.Remove(t.Context()))
		retain(t, owner.Client, owner.Group, "door", "retained", NamesClear)
		s := bob.listen(t, "door", NamesClear)
		synctest.Wait() // for the retained value
		owner.say(t, "door", "live", NamesClear)
		require.Empty(t, told(t, s))
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"gap"}, words(told(t, s)), "the key is overdue")

		losing.Store(false)
		require.NoError(t, owner.Share(t.Context()))
		owner.say(t, "door", "later", NamesClear)
		require.Equal(t, []string{"retained", "live", "later"}, words(told(t, s)))

		// A member that sees a later epoch asks for its key.
		losing.Store(true)
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		losing.Store(false)
		owner.say(t, "door", "asked for", NamesClear)
		require.Equal(t, []string{"asked for"}, words(told(t, s)))
	})
}

func TestKeyBehindUnreadLetters(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		const letters = 2*windowLetters + 50
		r.stop()
		r.limits = relay.MaxLimits()
		r.start()
		owner := newOwner(t, r)
		bob := owner.invite(t, 2)
		rekey := func() {
			require.NoError(t, owner.Remove(t.Context()))
			time.Sleep(5 * time.Second)
			require.Equal(t, owner.state().Epoch(), bob.state().Epoch())
		}
		for i := range letters {
			send(t, owner.Client, bob.id, strconv.Itoa(i), Clear())
		}
		rekey()
		r.stop()
		r.start()
		time.Sleep(time.Minute)
		rekey()

		// No letter is lost, repeated or out of order, in this Client or the next.
		for i := range letters {
			if i == 100 {
				bob.start()
			}
			require.Equal(t, strconv.Itoa(i), next(t, bob.Client).Text())
		}
		none(t, bob.Client)
		require.Zero(t, r.inboxLen(bob.id))
	})
}

func TestWriterThatMissedAKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var losing atomic.Bool
		owner := newOwner(t, r)
		bob, carol, dave := owner.invite(t, 2, loseLetters(&losing)), owner.invite(t, 3, ignoreSignals), owner.invite(t, 4)
		early := dave.listen(t, "home/#", NamesBlinded)
		retain(t, bob.Client, bob.Group, "home/lamp", "outdated", NamesBlinded)
		losing.Store(true)
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		require.NoError(t, owner.Remove(t.Context()))
		told(t, early)
		late := owner.listen(t, "home/#", NamesBlinded)
		losing.Store(false)

		carol.say(t, "home/door", "from a removed member", NamesBlinded)
		bob.say(t, "home/door", "under the old name", NamesBlinded)
		require.Equal(t, []string{"under the old name"}, words(told(t, late)))
		require.Equal(t, []string{"under the old name"}, words(told(t, early)))
		require.Equal(t, owner.state().Epoch(), bob.state().Epoch(), "the owner has sent the key again")
	})
}

func TestOldNamesGiveWay(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.limit(relay.DialectLimits{Subscriptions: 3})
		owner := newOwner(t, r)
		require.NoError(t, owner.Remove(t.Context()))
		retain(t, owner.Client, owner.Group, "watched by its author", "x", NamesClear)
		quiesce()
		var subs []*Subscription
		for i := range 3 {
			subs = append(subs, owner.listen(t, fmt.Sprint("t", i), NamesBlinded))
		}
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		for i, s := range subs {
			owner.say(t, fmt.Sprint("t", i), "x", NamesBlinded)
			require.Equal(t, []string{"gap", "x"}, words(told(t, s)))
		}
		_, err := owner.Subscribe(t.Context(), "one too many")
		require.True(t, isRefused(err, frame.CodeQuota), err)
	})
}
