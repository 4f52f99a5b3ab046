package fanout

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func newWatches() *Watches { return &Watches{Hides: func(_, _ msg.Address) bool { return false }} }

func TestLargeRosterIsCoalescedAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gs, watches, watcher := newGroups(t), newWatches(), newPeer(t, "watcher")
		require.NoError(t, gs.Join(&watcher.member, name("r"), true, nil))
		var members []*peer
		for i := range maxListed + 10 {
			p := newPeer(t, fmt.Sprint(i))
			watches.SetVisible(&p.member, true)
			require.NoError(t, gs.Join(&p.member, name("r"), false, nil))
			members = append(members, p)
		}
		assert.Len(t, watcher.unread(), maxImmediate)
		time.Sleep(time.Second)
		notices := watcher.unread()
		require.Len(t, notices, 1)
		assert.Equal(t, maxListed+11, notices[0].Roster.Members)
		assert.Len(t, notices[0].Roster.Joined, maxListed-(maxImmediate-1))

		gs.Leave(&members[0].member, name("r"))
		time.Sleep(time.Second)
		change := (<-watcher.notices).Roster
		assert.Equal(t, []msg.Address{name("0")}, change.Left)
		assert.Len(t, change.Joined, 1, "an unlisted member takes the place")
	})
}

func TestSlowPeerGetsTheLatestState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gs, watches, slow, bob := newGroups(t), newWatches(), newPeer(t, "slow"), newPeer(t, "bob")
		require.NoError(t, gs.Join(&slow.member, name("r"), true, nil))
		require.NoError(t, watches.Watch(&slow.member, name("bob"), func(online bool) { assert.False(t, online) }))
		require.NoError(t, gs.Join(&bob.member, name("r"), false, nil))
		slow.unread()

		slow.member.Queue.PushControl(transport.Binary, make([]byte, 1<<15))
		for i := range 1001 {
			watches.SetVisible(&bob.member, i%2 == 0)
			gs.VisibilityChanged(&bob.member)
		}
		time.Sleep(time.Minute)
		assert.Empty(t, slow.unread())

		slow.member.Queue.Flush()
		time.Sleep(time.Second)
		assert.ElementsMatch(t, []msg.Notice{
			{Kind: msg.NoticeOnline, Peer: name("bob")},
			{Kind: msg.NoticeRoster, Name: name("r"), Roster: &msg.Roster{Members: 2, Whole: true, Joined: []msg.Address{name("bob")}}},
		}, slow.unread())

		watches.Remove(&bob.member)
		assert.Equal(t, msg.NoticeOffline, (<-slow.notices).Kind)
		watches.Remove(&slow.member)
		assert.Empty(t, watches.subjects)
	})
}
