package subscription

import (
	"context"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// TestFeed: what is pushed out leaves one gap where it was, whatever came with it.
func TestFeed(t *testing.T) {
	for _, c := range []struct {
		limit   int
		in, out string // m: a publication of 1 MiB in all, g: a gap
		missed  uint64
	}{
		{3, "mmm", "mmm", 0},
		{3, "mmmm", "gmm", 2},
		{3, "gmmm", "gmm", 1},
		{3, "ggmgg", "gmg", 0},
		{3, "mgmm", "gmm", 1},
		{3, "mgmg", "gmg", 1},
		{2, "mgmgmgm", "gm", 3},
		{2, "gggg", "g", 0},
		{99, strings.Repeat("m", 16), strings.Repeat("m", 16), 0},
		{99, strings.Repeat("m", 20), "g" + strings.Repeat("m", 16), 4},
		{99, "m" + strings.Repeat("g", 3) + strings.Repeat("m", 17), "g" + strings.Repeat("m", 16), 2},
	} {
		var n counters
		f := newFeed(Key{}, c.limit, nil, &n)
		f.start(0)
		for _, what := range c.in {
			if what == 'g' {
				f.gap()
			} else {
				f.push(&frame.Brep{Type: frame.TypeMessage, Payload: make([]byte, 1<<20-feedOverhead)})
			}
		}
		out := ""
		for {
			b, ok, err := f.pop()
			require.NoError(t, err)
			if !ok {
				break
			}
			out += map[bool]string{true: "g", false: "m"}[b.Type == 0]
		}
		require.Equal(t, c.out, out, c.in)
		require.Equal(t, c.missed, n.missed.Load(), c.in)
		require.Zero(t, f.bytes)
	}
}

// TestRetainedMany: more retained values than are verified while they come.
func TestRetainedMany(t *testing.T) {
	var n counters
	f := newFeed(Key{}, math.MaxInt, nil, &n)
	f.start(0)
	for range 40_000 {
		f.push(&frame.Brep{Type: frame.TypeMessage, Payload: make([]byte, 100)})
	}
	require.Zero(t, n.missed.Load())
	for range 40_000 {
		f.push(&frame.Brep{Type: frame.TypeMessage})
	}
	require.Greater(t, n.missed.Load(), uint64(20_000))
	require.LessOrEqual(t, f.bytes, feedBytes)
}

// TestRekeyMove: a feed takes what comes under its old name until the relay has agreed to
// the new one, then a gap, and nothing more from there.
func TestRekeyMove(t *testing.T) {
	name := "old"
	ask := request.NewTable()
	ask.Connect()
	s := NewSet(ask, false)
	f := newFeed(Key{Topic, "asked"}, math.MaxInt, renamer{&name}, new(counters))
	require.NoError(t, s.add(f))
	noWait, cancel := context.WithCancel(t.Context())
	cancel()
	asked := func() (bodies []string) {
		for k, _ := ask.Next(noWait); k != nil; k, _ = ask.Next(noWait) {
			bodies = append(bodies, strings.TrimPrefix(string(k.Body), `{"t":`))
		}
		return bodies
	}
	require.Equal(t, []string{`"subscribe","topic":"old"}`}, asked())
	agree := func(n int64) { ask.Settle(n, new(frame.Response), nil) }
	agree(1)
	publish := func(topic string) {
		p := frame.Publication{Name: []byte(topic)}
		s.Deliver(&frame.Brep{Type: frame.TypePublish, Payload: p.Append(nil)})
	}
	s.Rename()
	require.Empty(t, asked(), "nothing has changed")
	name = "new"
	s.Rename()
	require.Equal(t, []string{`"unsubscribe","topic":"old"}`, `"subscribe","topic":"new"}`}, asked())
	publish("old")
	agree(2)
	agree(3)
	publish("old")
	publish("new")
	require.Len(t, f.queue, 3)
	require.Equal(t, []frame.Type{frame.TypePublish, 0, frame.TypePublish}, []frame.Type{f.queue[0].Type, f.queue[1].Type, f.queue[2].Type})
	require.Empty(t, s.leaving)

	// A connection that ends meanwhile leaves nothing of the old name.
	name = "newer"
	s.Rename()
	s.Disconnect()
	asked()
	s.Connect()
	require.Equal(t, []string{`"subscribe","topic":"newer"}`}, asked())
	require.Empty(t, s.leaving)
	s.Unsubscribe(f, io.EOF)
	require.Equal(t, []string{`"unsubscribe","topic":"newer"}`}, asked())
	require.Empty(t, s.feeds)
}

// Whatever a relay sends, the set is bounded, and its changes add up to its keys.
func FuzzRoster(f *testing.F) {
	f.Add([]byte{1, 2, 3, 130, 0, 255})
	f.Add([]byte(strings.Repeat("\x01\x41", 32))) // one key keeps joining and leaving
	f.Add([]byte("a long sequence of joins, leaves and whole rosters \xff\xfe\x80\x81"))
	f.Fuzz(func(t *testing.T, steps []byte) {
		var s presenceSet
		for round := range 20 {
			for _, step := range steps[:min(len(steps), 64)] {
				keys := []string{"no key", crypto.PublicKey{step % 32, byte(round % 2)}.String()}
				if step&64 == 0 {
					s.applyRoster(&frame.Roster{Joined: keys, Whole: step >= 128})
				} else {
					s.applyRoster(&frame.Roster{Left: keys})
				}
			}
		}
		require.LessOrEqual(t, len(s.unread), maxExactChanges+64)
		seen := make(map[crypto.PublicKey]bool)
		for p, ok := s.next(); ok; p, ok = s.next() {
			require.NotEqual(t, seen[p.Key], p.Online, "joins and leaves alternate")
			if seen[p.Key] = true; !p.Online {
				delete(seen, p.Key)
			}
		}
		require.Len(t, s.keys(), len(seen))
		for _, key := range s.keys() {
			require.True(t, seen[key])
		}
	})
}

// A renamer is an Opener that gives every key the same name.
type renamer struct{ name *string }

func (r renamer) Name(k Key) (Key, error) { return Key{k.Kind, *r.name}, nil }
func (renamer) FormerNames(Key) []Key     { return nil }
func (renamer) Paused() bool              { return false }
func (renamer) Late() func([]byte) bool   { return nil }
func (renamer) Err() error                { return nil }
func (renamer) Open(*Publication) error   { return nil }
