package push

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// randomMessage returns a letter or an entry of one of twenty chats, from one of three sources.
func randomMessage(random *rand.Rand, now time.Time) *Message {
	name := byte(random.IntN(20))
	m := &Message{From: Key{name}, Source: uint64(name % 3), Accepted: now}
	if name%2 == 0 {
		m.Log = m.From[:]
	}
	return m
}

func (b *backlog) count() (n int) {
	for _, c := range b.waiting {
		n += c.count()
	}
	return n
}

// TestBacklogKeepsItsPromises plays random messages, logins, PONGs and failures, in steps of a quarter second.
func TestBacklogKeepsItsPromises(t *testing.T) {
	random := testenv.Rand(t)
	for range 20 {
		var (
			b         backlog
			connected bool
			pinged    uint64 // the payload of the last PING
			accounted int    // messages that were pushed or seen
			pushes    []time.Time
			failures  int
		)
		now := time.Unix(1e9, 0)
		for step := range 1400 {
			now = now.Add(time.Second / 4)
			switch event := random.IntN(40); {
			case step >= 600:
			case event < 6:
				b.add(randomMessage(random, now), 1, now)
			case event == 6:
				connected, pinged = !connected, 0
				b.sessionChanged(now)
			case event == 7:
				accounted += b.count()
				b.answered(pinged, now)
				accounted -= b.count()
			}
			if b.isEmpty() {
				continue
			}
			require.LessOrEqual(t, len(b.waiting), maxChats)
			action, until := b.next(now, connected)
			switch c := b.choose(); {
			case action == wait:
				require.True(t, until.After(now))
				require.LessOrEqual(t, until.Sub(now), 2*interval)
			case action == ping:
				pinged = b.total
			case failures < 2 && random.IntN(5) == 0:
				failures++
				require.Equal(t, unchanged, b.finish(c, c.latest, c.total, errors.New("timeout"), now))
			default:
				accounted, failures, pushes = accounted+c.count(), 0, append(pushes, now)
				require.Equal(t, unchanged, b.finish(c, c.latest, c.total, nil, now))
			}
		}
		require.EqualValues(t, b.total, accounted, "each message is pushed or seen, once")
		for i, first := range pushes {
			for n, last := range pushes[i:] {
				require.Less(t, n, 6+int(last.Sub(first)/(15*time.Second)), "six at once, and then one in 15 s")
			}
		}
	}
}

// TestFloodsDelayNoOtherSource sends two letters a second from one source, and now and then a message from another.
func TestFloodsDelayNoOtherSource(t *testing.T) {
	random := testenv.Rand(t)
	for range 20 {
		var b backlog
		keys, isEntry := 1+random.IntN(200), random.IntN(2) == 0
		now := time.Unix(1e9, 0)
		var friend *Message // while it waits
		var longestWait time.Duration
		for range 1000 {
			now = now.Add(time.Second / 2)
			b.add(&Message{From: Key{byte(random.IntN(keys))}, Source: 1, Accepted: now}, 1, now)
			if friend == nil && random.IntN(200) == 0 {
				friend = &Message{From: Key{255}, Source: 2, Accepted: now}
				if isEntry {
					friend.Log = friend.From[:]
				}
				b.add(friend, 1, now)
				longestWait = 3 * interval
				if had, _ := b.recent.used(&chat{latest: friend}); had > burst/2 {
					longestWait += interval
				}
			}
			if action, _ := b.next(now, false); action == send {
				c := b.choose()
				if c.latest == friend {
					friend = nil
				}
				b.finish(c, c.latest, c.total, nil, now)
			}
			if friend != nil {
				require.LessOrEqual(t, now.Sub(friend.Accepted), longestWait)
			}
		}
	}
}

func TestLettersAndEntriesShareTheWaitingPlaces(t *testing.T) {
	for _, lettersFirst := range []bool{false, true} {
		var waiting chats
		for i := range byte(40) {
			m := &Message{From: Key{i}, Source: uint64(i)}
			if isLetter := (i < 20) == lettersFirst; !isLetter {
				m.Log = m.From[:]
			}
			waiting.add(m, 1)
		}
		letters, messages := 0, 0
		for _, c := range waiting {
			messages += c.count()
			if c.latest.Log == nil {
				letters++
			}
		}
		require.Len(t, waiting, maxChats)
		require.Equal(t, maxChats/2, letters)
		require.Equal(t, 40, messages, "those without a place are still counted")
	}
}

// A stuckSender never answers.
type stuckSender struct{ Sender }

func (stuckSender) Send(ctx context.Context, _ *Subscription, _ Key, _ *Message, _ int) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestUnsubscribingReleasesWhatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable(inbox.NewMemoryState(nil), 1<<20, slog.New(slog.DiscardHandler))
		s := NewScheduler(Config{
			Table: table, Sender: stuckSender{},
			Allows:         func(context.Context, Key, *Admission, *Message) (bool, error) { return true, nil },
			Read:           func(context.Context, Key, *Message) (*inbox.Entry, error) { return new(inbox.Entry), nil },
			Forward:        func(Key, Device, *Message, int) bool { return false },
			ReadsElsewhere: func(key Key) bool { return key[0]%4 == 1 }, // so that letters are held
		})
		defer s.Stop(t.Context())
		for i := range byte(200) {
			key, device := Key{i}, Device{i % 2}
			put := &Put{Subscription: Subscription{Endpoint: "https://push.test/"}, Device: device, Source: Source{1 + i%3}}
			require.NoError(t, table.Put(t.Context(), key, put))
			s.NotifyLetter(key, &Message{Accepted: time.Now()})
			synctest.Wait()
			require.NoError(t, table.Delete(t.Context(), key, device, func(string) bool { return false }))
		}
		synctest.Wait()

		s.mu.Lock()
		defer s.mu.Unlock()
		require.Zero(t, len(s.subscribers))
		require.Zero(t, len(s.letters))
		for id, g := range s.gates {
			require.Zero(t, g.waiting.Len())
			require.LessOrEqual(t, g.inside, maxPerHost, "only the running requests remain at %v", id)
		}
	})
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"v":1,"endpoint":"https://push.example/","logs":[1,1,2],"muted":[3],"source":[1,0,0,0,0,0,0,0],"renewed":1}`))
	f.Add([]byte(`{"v":1,"devices":[{"slot":1,"logs":[1]},{"slot":2}],"logs":{"listed":[1],"removed":[2]}}`))
	f.Add([]byte(`{"v":1,"devices":[{"slot":1},null]}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		table := NewTable(nil, 1<<20, slog.New(slog.DiscardHandler))
		for _, p := range placesOf(Key{}) {
			item := inbox.Item{Key: p.stateKey(), Value: value}
			table.apply(item, false)
			table.apply(item, false)
			table.apply(inbox.Item{Key: item.Key}, true)
		}
		require.Zero(t, int(table.used)+table.Len()+len(table.entries)+len(table.listed)+len(table.sources))
	})
}
