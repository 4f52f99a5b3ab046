package delivery

import (
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
)

// misdate returns a moment as a wrong wall clock would have dated it. Package time cannot shift the date without the
// monotonic reading, so this replaces the first word of the Time, which holds the date, and checks the result.
func misdate(t *testing.T, moment time.Time, offset time.Duration) time.Time {
	misdated, shifted := moment, moment.Add(offset)
	*(*uint64)(unsafe.Pointer(&misdated)) = *(*uint64)(unsafe.Pointer(&shifted))
	require.Zero(t, misdated.Sub(moment))
	require.Equal(t, offset, misdated.Round(0).Sub(moment))
	return misdated
}

// withCorrectedClock runs a test with routers that were started a day ago, when the clock was wrong. It uses real time, since
// that of synctest has no monotonic reading.
func withCorrectedClock(t *testing.T, test func(t *testing.T, r *Router)) {
	for name, offset := range map[string]time.Duration{"slow": -10 * time.Hour, "fast": 10 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			r := newRouter(t)
			r.start = misdate(t, r.start.Add(-24*time.Hour), offset)
			test(t, r)
		})
	}
}

func TestClaimIsDatedByTheCorrectedClock(t *testing.T) {
	withCorrectedClock(t, func(t *testing.T, r *Router) {
		now := time.Now().Round(0) // as from a store on disk
		for _, stored := range []time.Time{now.Add(-time.Hour), now.Add(time.Hour)} {
			entry := &inbox.Entry{To: bob, Data: []byte("a"), Stored: stored}
			result := make(chan inbox.Result, 1)
			r.config.Inbox.Put(t.Context(), entry, inbox.Quota{}, func(r inbox.Result) { result <- r })
			require.NoError(t, (<-result).Err)
		}
		confirmed := make(chan int, 1)
		loginWith(t, r, false, &Claim{Address: bob, Confirm: func(queued int) { confirmed <- queued }})
		require.Equal(t, 1, <-confirmed, "only one message was stored before the claim")
	})
}

func TestMessageIsDatedByTheCorrectedClock(t *testing.T) {
	withCorrectedClock(t, func(t *testing.T, r *Router) {
		require.Equal(t, msg.Stored, send(r, 'a'))
		var stored time.Time
		for entry, err := range r.config.Inbox.Entries(t.Context(), bob, 0) {
			require.NoError(t, err)
			stored = entry.Stored.Round(0)
		}
		require.WithinDuration(t, time.Now(), stored, time.Hour)
		require.Equal(t, 24*time.Hour, r.sinceStart(stored).Round(time.Hour))
	})
}
