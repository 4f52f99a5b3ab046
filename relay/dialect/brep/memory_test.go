package brep

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func senderKey(n int) (k crypto.PublicKey) {
	binary.BigEndian.PutUint32(k[:], uint32(n))
	return k
}

func numbered(n int) *frame.Brep {
	f := &frame.Brep{Signature: [64]byte{1}}
	binary.BigEndian.PutUint32(f.ID[:], uint32(n))
	return f
}

// remembers says whether a message is known, and remembers it.
func (x *sent) remembers(f *frame.Brep) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, duplicate := x.recall(f, &session{number: 1})
	return duplicate
}

// snapshot returns a copy of the history's counters, which a sweep may change at any time.
func (x *sent) snapshot() *history {
	x.mu.Lock()
	defer x.mu.Unlock()
	return new(x.history)
}

func (m *memory) used() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.places
}

// TestMemoryAgainstAList: at random, it knows what a list of all that came does.
func TestMemoryAgainstAList(t *testing.T) {
	type came struct {
		f       frame.Brep
		when    time.Duration // the last sweep before it
		outcome outcome
		known   bool // it was not refused, and is not too old
	}
	synctest.Test(t, func(t *testing.T) {
		seed := testenv.FreshSeed(t)
		random := rand.New(rand.NewPCG(seed, 0))
		x := newMemory().enter(senderKey(1))
		var list []*came               // in order
		newest := map[relay.ID]*came{} // with each id
		repeats := 0
		var now time.Duration
		for range 30_000 {
			for len(list) > rememberMax || len(list) > 0 && now-list[0].when > rememberFor {
				list[0].known = false
				list = list[1:]
			}
			require.Equal(t, len(list), x.snapshot().len())
			switch random.IntN(10) {
			case 0:
				if random.IntN(60) == 0 {
					time.Sleep(sweepInterval)
					synctest.Wait()
					now += sweepInterval
				}
			case 1, 2:
				f := numbered(random.IntN(6000))
				o := outcome{status: frame.ReceiptStatus(1 + random.IntN(5))}
				x.mu.Lock()
				_, news := x.learn(f.ID, o, 1)
				x.mu.Unlock()
				c := newest[f.ID]
				if c == nil || !c.known {
					require.True(t, news)
					continue
				}
				require.Equal(t, o.status >= c.outcome.status || c.outcome.status > acknowledged, news)
				if news {
					c.known = c.outcome.status != 0 || o.status != refused
					c.outcome = o
				}
			default:
				f := numbered(random.IntN(6000))
				f.Signature[1] = byte(random.IntN(2))
				c := newest[f.ID]
				repeat := c != nil && c.known && c.f.Signature == f.Signature
				x.mu.Lock()
				got, duplicate := x.recall(f, &session{number: 1})
				x.mu.Unlock()
				require.Equal(t, repeat, duplicate)
				if repeat {
					require.Equal(t, c.outcome, got)
					repeats++
					continue
				}
				c = &came{f: *f, when: now, known: true}
				newest[f.ID], list = c, append(list, c)
			}
		}
		require.Greater(t, repeats, 1000)
	})
}

// sendMany has a sender send n new messages, and returns how many of them are remembered.
func sendMany(t *testing.T, x *sent, n int) int {
	t.Helper()
	first := int(x.snapshot().next)
	for i := range n {
		require.False(t, x.remembers(numbered(first+i)))
	}
	require.True(t, x.remembers(numbered(first+n-1)))
	return x.snapshot().len()
}

// Senders that come late get a share of the places, at the expense of those with the most.
func TestMemoryIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		m.all = 2 * rememberMax
		var senders []*sent
		for n := range 16 {
			senders = append(senders, m.enter(senderKey(n)))
			sendMany(t, senders[n], rememberMax+10)
			require.LessOrEqual(t, m.used(), m.all)
			if n < 2 {
				require.Equal(t, rememberMax, senders[n].snapshot().len())
			}
		}
		for _, x := range senders {
			require.Equal(t, m.all/len(senders), x.snapshot().len())
			require.True(t, x.remembers(numbered(rememberMax+9)), "the newest messages stay")
		}

		m.leave(senders[0])
		require.Equal(t, 512, sendMany(t, m.enter(senderKey(100)), 1000))
		require.Nil(t, m.find(senderKey(0)), "a disconnected sender makes room first")
		require.Equal(t, 512, senders[1].snapshot().len())
	})
}

func TestEverySenderIsRememberedALittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		m.all = 2 * rememberMin
		for n := range 5 {
			require.GreaterOrEqual(t, sendMany(t, m.enter(senderKey(n)), 1000), rememberMin)
		}
		require.Equal(t, 5*rememberMin, m.used())
	})
}

// The memory of old messages is returned without any further activity, whether or not their sender is
// still connected.
func TestMemoryIsReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		m.leave(m.enter(senderKey(0)))
		require.Empty(t, m.senders, "nothing to remember")

		stays, leaves := m.enter(senderKey(1)), m.enter(senderKey(2))
		sendMany(t, stays, 1)
		time.Sleep(sweepInterval - 1) // the worst moment
		sendMany(t, stays, 1000)
		sendMany(t, leaves, 1000)
		m.leave(leaves)
		time.Sleep(rememberFor)
		require.Same(t, leaves, m.find(senderKey(2)))
		require.True(t, leaves.remembers(numbered(0)))
		sendMany(t, stays, 3)

		time.Sleep(sweepInterval)
		synctest.Wait()
		require.Nil(t, m.find(senderKey(2)))
		require.Equal(t, 3, stays.snapshot().len())
		require.Equal(t, 8, m.used())

		time.Sleep(rememberFor)
		synctest.Wait()
		require.Zero(t, stays.snapshot().capacity())
		require.Zero(t, m.used())
		require.False(t, m.sweeping)
		require.Equal(t, 1, sendMany(t, stays, 1))
	})
}

// TestSessionsLeaveTheMemory: nothing is remembered for ever of who has gone.
func TestSessionsLeaveTheMemory(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.extended(2)
		m := r.session(0).common.memory
		require.Len(t, m.senders, 2)
		p[1].leave() // who has sent nothing
		require.Len(t, m.senders, 1)
		p[0].send(p[0].sealed(p[1].id, 1, 0, ""))
		p[0].leave()
		require.Equal(t, 1, m.gone.Len())
	})
}
