package pool

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/msg"
)

// TestIndexLosesNoJob compares an index with the inbox that it follows, through random operations.
func TestIndexLosesNoJob(t *testing.T) {
	r, now := testenv.Rand(t), time.UnixMilli(1)
	x, entries, taken := newIndex(), make(map[jobKey]*inbox.Entry), make(map[jobKey]*job)
	see := func(e *inbox.Entry) {
		j := newJob(e)
		j.count = count{due: now.UnixMilli() + r.Int64N(3), losses: uint8(r.IntN(3))}
		x.see(j, r.IntN(2) == 0, now)
	}
	take := func() *job {
		x.ripen(now)
		j := x.nextAlone()
		if j == nil {
			j = x.next()
		}
		if j != nil {
			require.True(t, j.count.isDue(now))
			require.Nil(t, taken[j.key], "it is taken twice")
			x.take(j)
			taken[j.key] = j
		}
		return j
	}
	end := func(j *job, again bool) {
		if e := entries[j.key]; !again && e != nil && e.Seq == j.seq {
			delete(entries, j.key)
		}
		delete(taken, j.key)
		x.end(j, again, now)
	}
	for seq := uint64(1); seq < 20_000; seq++ {
		key := jobKey{from: msg.Address{Name: fmt.Sprint(r.IntN(3))}, id: msg.ID{byte(1 + r.IntN(10))}}
		switch e := entries[key]; r.IntN(6) {
		case 0: // a new entry, or one that replaces another
			entries[key] = &inbox.Entry{From: key.from, ID: key.id, Seq: seq, Data: make([]byte, r.IntN(100))}
			see(entries[key])
		case 1:
			take()
		case 2:
			if j := taken[key]; j != nil {
				end(j, r.IntN(2) == 0)
			}
		case 3:
			if e != nil {
				delete(entries, key)
				x.forget(e.Seq)
			}
		case 4:
			x.beginPass()
			for _, e := range entries {
				see(e)
			}
			x.endPass()
		default:
			now = now.Add(time.Millisecond)
		}
		for key, e := range entries {
			j := x.byKey[key]
			require.True(t, j != nil && (j.seq == e.Seq || j.seen.seq == e.Seq), "entry %d is missing", e.Seq)
		}
		require.Equal(t, len(x.byKey), x.due+x.alone.Len()+len(x.later)+len(taken))
	}

	now = now.Add(time.Second)
	for _, j := range taken {
		end(j, true)
	}
	for j := take(); j != nil; j = take() {
		end(j, false)
	}
	require.Empty(t, entries)
	require.Empty(t, x.bySeq)
	require.Empty(t, x.lanes)
}
