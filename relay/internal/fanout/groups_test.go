package fanout

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const grace = 10 * time.Minute

func newGroups(t *testing.T) *Groups {
	gs := NewGroups(GroupsConfig{Tasks: tasks.NewGroup(), Aliases: 12, Limited: func(string) {}})
	t.Cleanup(gs.Stop)
	return gs
}

func move(t *testing.T, gs *Groups, p *peer, from, to string) {
	t.Helper()
	_, err := gs.Move(&p.member, name(from), name(to), grace)
	require.NoError(t, err)
}

// checkInvariants compares the indexes of gs with what follows from its directory.
func checkInvariants(t *testing.T, gs *Groups, peers ...*peer) {
	t.Helper()
	gs.moving.Lock()
	defer gs.moving.Unlock()
	var aliases []*alias
	for i := range gs.names.shards {
		sh := &gs.names.shards[i]
		for name, a := range sh.aliases {
			require.Equal(t, name, a.from)
			require.Nil(t, sh.groups[name], "an alias has no group")
			require.Same(t, a, gs.aliases.byExpiry[a.index])
			aliases = append(aliases, a)
		}
		for name, g := range sh.groups {
			require.Equal(t, name, g.name)
			require.Nil(t, g.mergedInto)
			require.NotEmpty(t, g.members)
			require.Len(t, g.index, len(g.members))
			for i, m := range g.members {
				_, in := m.groups[g]
				require.True(t, in && g.index[m] == i)
			}
		}
	}
	var hops func(a *alias) int
	hops = func(a *alias) (n int) {
		for _, b := range aliases {
			if b.to == a.from {
				n = max(n, hops(b))
			}
		}
		return n + 1
	}
	incoming := make(map[msg.Address]map[int]int)
	for _, a := range aliases {
		require.Equal(t, hops(a), a.hops)
		if incoming[a.to] == nil {
			incoming[a.to] = make(map[int]int)
		}
		incoming[a.to][a.hops]++
	}
	require.Len(t, gs.aliases.byExpiry, len(aliases))
	require.Len(t, gs.aliases.incoming, len(incoming))
	for name, counts := range incoming {
		require.Equal(t, counts, gs.aliases.incoming[name])
	}
	for _, p := range peers {
		for g := range p.member.groups {
			_, in := g.index[&p.member]
			require.True(t, in)
		}
	}
}

func TestRandomMovesKeepInvariants(t *testing.T) {
	seed := testenv.FreshSeed(t)
	synctest.Test(t, func(t *testing.T) {
		random, gs := rand.New(rand.NewPCG(seed, 0)), newGroups(t)
		peers := []*peer{newPeer(t, "p"), newPeer(t, "q"), newPeer(t, "r")}
		anyName := func() msg.Address { return name(string(rune('a' + random.IntN(12)))) }
		for range 2000 {
			m := &peers[random.IntN(len(peers))].member
			switch from, to := anyName(), anyName(); random.IntN(8) {
			case 0, 1:
				require.NoError(t, gs.Join(m, from, random.IntN(2) == 0, nil))
			case 2:
				gs.Leave(m, from)
			case 3:
				time.Sleep(time.Duration(random.Int64N(int64(grace / 4))))
			default:
				if from != to {
					_, _ = gs.Move(m, from, to, grace)
				}
			}
			checkInvariants(t, gs, peers...)
			for _, p := range peers {
				p.unread()
			}
		}
		for _, p := range peers {
			gs.LeaveAll(&p.member)
		}
		time.Sleep(grace)
		synctest.Wait()
		checkInvariants(t, gs, peers...)
		assert.Empty(t, gs.aliases.byExpiry)
		assert.Zero(t, gs.Len())
	})
}

func TestAliasExpiresWithoutItsTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gs, ann := newGroups(t), newPeer(t, "ann")
		gs.Stop()
		move(t, gs, ann, "a", "b")
		time.Sleep(grace)
		assert.Equal(t, name("a"), gs.Resolve(name("a")))
		require.NoError(t, gs.Join(&ann.member, name("a"), false, nil))
		assert.Equal(t, 1, gs.Publish(newPublisher(), &msg.Message{To: name("a"), Data: []byte("1")}, Options{}))
		assert.Equal(t, "1", ann.read())
		move(t, gs, ann, "a", "c")
		checkInvariants(t, gs, ann)
	})
}

func TestStopStopsTheTimer(t *testing.T) {
	gs := newGroups(t)
	move(t, gs, newPeer(t, "ann"), "a", "b")
	gs.Stop()
	assert.False(t, gs.expiry.Stop())
}

// A publication that found its group before a merge reaches the members where they are now.
func TestPublicationFollowsMerge(t *testing.T) {
	gs, ann := newGroups(t), newPeer(t, "ann")
	require.NoError(t, gs.Join(&ann.member, name("a"), false, nil))
	require.NoError(t, gs.Join(&newPeer(t, "bob").member, name("b"), false, nil))
	require.NoError(t, gs.Join(&newPeer(t, "cat").member, name("b"), false, nil))
	_, g := gs.names.find(name("a"))
	move(t, gs, ann, "a", "b")
	move(t, gs, ann, "b", "c")
	g = g.rlockCurrent()
	defer g.mu.RUnlock()
	assert.Equal(t, name("c"), g.name)
	assert.Len(t, g.members, 3)
}

func TestGamesPairDifferentAddresses(t *testing.T) {
	var games Games
	ann, annAgain, bob := newPeer(t, "ann"), newPeer(t, "ann"), newPeer(t, "bob")
	for _, p := range []*peer{ann, annAgain} {
		require.NoError(t, games.Match(&p.member, name("go")))
		assert.Equal(t, msg.NoticeWaiting, (<-p.notices).Kind)
	}
	require.NoError(t, games.Match(&bob.member, name("go")))
	assert.Equal(t, msg.Notice{Kind: msg.NoticeMatched, Name: name("go"), Peer: name("ann"), Asked: true}, <-bob.notices)
	assert.Equal(t, msg.Notice{Kind: msg.NoticeMatched, Name: name("go"), Peer: name("bob")}, <-ann.notices)
	games.CancelAll(&annAgain.member)
	assert.Zero(t, games.Len())
}
