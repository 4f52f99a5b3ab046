package postgres

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/storetest"
)

// A fakeClock stands still until it is advanced.
type fakeClock struct{ elapsed atomic.Int64 }

func (c *fakeClock) Now() time.Time          { return time.Unix(1_800_000_000, c.elapsed.Load()) }
func (c *fakeClock) Advance(d time.Duration) { c.elapsed.Add(int64(d)) }

func reopen(t *testing.T, db *DB) *DB {
	require.NoError(t, db.Close())
	return openDB(t, db.o)
}

func TestStoreConformance(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	clock := new(fakeClock)
	inboxtest.TestStore(t, func(t *testing.T) inbox.Store { return openDB(t, Options{now: clock.Now}).Inbox() }, &inboxtest.Options{
		Seed:        testenv.FreshSeed(t),
		Clock:       clock,
		SenderBytes: true,
		Turns:       true,
		Reopen:      func(t *testing.T, s inbox.Store) inbox.Store { return reopen(t, s.(store).db).Inbox() },
	})
}

func TestStateConformance(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inboxtest.TestState(t, func(t *testing.T) inbox.State { return openDB(t, Options{}).State() }, &inboxtest.Options{
		Clock:       new(fakeClock),
		ReopenState: func(t *testing.T, s inbox.State) inbox.State { return reopen(t, s.(state).db).State() },
	})
}

func TestBeyondContract(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	clock := new(fakeClock)
	db := openDB(t, Options{now: clock.Now})
	storetest.State(t, db.State())
	storetest.Store(t, db.Inbox(), clock.Now, clock.Advance)
}
