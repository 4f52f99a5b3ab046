package storetest

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
)

// These helpers test a store that extends what release 0536fc56 has stored.

// The inboxes that PutBrief fills.
var (
	LetterInbox = inbox.Address{Realm: 1, Name: strings.Repeat("b", 32)}
	logInbox    = inbox.Address{Realm: 6, Name: strings.Repeat("l", 32)}
	jsonInbox   = inbox.Address{Realm: 2, Name: "ann"}
)

const day = 24 * time.Hour

// BriefLetter returns a sealed letter for LetterInbox with the lifetime of that release.
func BriefLetter(stored time.Time, size int) *inbox.Entry {
	data := make([]byte, size)
	data[frame.BrepTypeOffset] = byte(frame.TypeSealed)
	return &inbox.Entry{To: LetterInbox, From: LetterInbox, Data: data, Stored: stored, Expires: stored.Add(7 * day)}
}

// PutBrief stores small and large entries of each kind. Only the entries whose Form is zero may be extended.
func PutBrief(t *testing.T, s inbox.Store, stored time.Time) {
	var id byte
	for _, size := range []int{10, 40 << 10} {
		for _, change := range []func(*inbox.Entry){
			func(*inbox.Entry) {},
			func(e *inbox.Entry) { e.To, e.Expires = logInbox, stored.Add(90*day) },
			func(e *inbox.Entry) { e.To, e.Expires = logInbox, stored.Add(89*day) },
			func(e *inbox.Entry) { e.Form, e.Data[frame.BrepTypeOffset] = 1, byte(frame.TypeSignedData) },
			func(e *inbox.Entry) { e.Form, e.Expires = 1, stored.Add(time.Minute<<13) }, // it has a deadline
			func(e *inbox.Entry) { e.Form, e.To = 1, jsonInbox },
		} {
			e := BriefLetter(stored, size)
			id++
			e.ID[0] = id
			change(e)
			done := make(chan error, 1)
			s.Put(t.Context(), e, inbox.Quota{SenderTotal: 100}, func(r inbox.Result) { done <- r.Err })
			require.NoError(t, <-done)
		}
	}
}

// CheckExtended checks which of the entries of PutBrief are left after all their former lifetimes have passed, and
// returns their number.
func CheckExtended(t *testing.T, s inbox.Store, letters, logs bool) (total int) {
	t.Helper()
	want := map[inbox.Address][]int{LetterInbox: nil, logInbox: nil, jsonInbox: nil}
	if letters {
		want[LetterInbox] = []int{10, 40 << 10}
	}
	if logs {
		want[logInbox] = []int{10, 10, 40 << 10, 40 << 10}
	}
	for to, wantSizes := range want {
		var sizes []int
		for e, err := range s.Entries(t.Context(), to, 0) {
			require.NoError(t, err)
			assert.Zero(t, e.Form)
			assert.Greater(t, e.Expires.Sub(e.Stored), 99*365*day)
			sizes = append(sizes, len(e.Data))
		}
		assert.Equal(t, wantSizes, sizes, "realm %d", to.Realm)
		n, _, err := s.Count(t.Context(), to)
		require.NoError(t, err)
		assert.Equal(t, len(wantSizes), n, "realm %d", to.Realm)
		total += n
	}
	return total
}

// BenchmarkExtend extends a million entries, of which half are letters. It reports how long that takes, by how much the heap
// has grown after two seconds, and how fast four chats are meanwhile, as a fraction of their speed before.
func BenchmarkExtend(b *testing.B, s inbox.Store) {
	fillBrief(b, s, 1_000_000)
	liveHeap := func() float64 {
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		return float64(memory.HeapAlloc) / (1 << 20)
	}
	before := postsPerSecond(b, s, func() { time.Sleep(10 * time.Second) })
	heap := liveHeap()
	growth := make(chan float64)
	during := postsPerSecond(b, s, func() {
		time.AfterFunc(2*time.Second, func() { growth <- liveHeap() - heap })
		extender, _ := inbox.As[expiry.Extender](s)
		b.ResetTimer()
		assert.NoError(b, extender.Extend(b.Context(), true, true, time.Now().Add(expiry.Lasting/2)))
		b.StopTimer()
	})
	b.ReportMetric(during/before, "chat-speed")
	b.ReportMetric(<-growth, "MiB")
}

func fillBrief(b *testing.B, s inbox.Store, count int) {
	window := make(chan struct{}, 1024)
	for i := range count {
		e := BriefLetter(time.Now(), 256)
		e.To.Name = fmt.Sprintf("%032d", i/1000)
		if i%2 == 0 {
			e.To.Realm, e.Expires = logInbox.Realm, e.Stored.Add(90*day)
		}
		window <- struct{}{}
		s.Put(b.Context(), e, inbox.Quota{}, func(r inbox.Result) {
			assert.NoError(b, r.Err)
			<-window
		})
	}
	for range cap(window) {
		window <- struct{}{}
	}
}

// postsPerSecond measures the rate of posts while f runs. Four chats each post one entry after another, and wait for each.
func postsPerSecond(b *testing.B, s inbox.Store, f func()) float64 {
	var posts atomic.Int64
	var ended atomic.Bool
	var chats sync.WaitGroup
	began := time.Now()
	for chat := range 4 {
		chats.Go(func() {
			to := inbox.Address{Realm: logInbox.Realm, Name: fmt.Sprintf("%032d", chat)}
			done := make(chan error, 1)
			for !ended.Load() {
				e := &inbox.Entry{To: to, Data: make([]byte, 256), Stored: time.Now(), Expires: time.Now().Add(expiry.Lasting)}
				s.Put(b.Context(), e, inbox.Quota{}, func(r inbox.Result) { done <- r.Err })
				assert.NoError(b, <-done)
				posts.Add(1)
			}
		})
	}
	f()
	ended.Store(true)
	chats.Wait()
	return float64(posts.Load()) / time.Since(began).Seconds()
}
