package push

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// TestBacklogKeepsItsPromises plays random messages, logins, PONGs and failures, in steps of a quarter second.
func TestBacklogKeepsItsPromises(t *testing.T) {
	random := testenv.Rand(t)
	for range 200 {
		var (
			b         backlog
			connected bool
			pinged    uint64 // the payload of the last PING
			accounted int    // messages that were pushed or seen
			pushes    []time.Time
			failures  int
		)
		now := time.Unix(1e9, 0)
		for step := range 1200 {
			now = now.Add(time.Second / 4)
			switch event := random.IntN(40); {
			case step >= 600:
			case event < 6:
				b.add(&Message{Accepted: now}, 1, now)
			case event == 6:
				connected, pinged = !connected, 0
				b.sessionChanged(now)
			case event == 7:
				accounted += b.count()
				b.settle(pinged, now)
				accounted -= b.count()
			}
			if b.count() == 0 {
				continue
			}
			switch action, until := b.next(now, "endpoint", connected); {
			case action == wait:
				require.True(t, until.After(now))
				require.LessOrEqual(t, until.Sub(now), 16*time.Second)
			case action == ping:
				pinged = b.total
			case failures < 2 && random.IntN(5) == 0:
				failures++
				require.Empty(t, b.finish(b.total, errors.New("timeout"), now))
			default:
				accounted, failures, pushes = accounted+b.count(), 0, append(pushes, now)
				require.Empty(t, b.finish(b.total, nil, now))
			}
		}
		require.EqualValues(t, b.total, accounted, "each message is pushed or seen, once")
		for i, first := range pushes {
			for n, last := range pushes[i:] {
				require.Less(t, n, 5+int(last.Sub(first)/(15*time.Second)), "five at once, and then one in 15 s")
			}
		}
	}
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
