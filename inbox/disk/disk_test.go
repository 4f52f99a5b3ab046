package disk

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/internal/testenv/storetest"
)

func TestMain(m *testing.M) {
	if what, ok := os.LookupEnv(childEnv); ok {
		child(what)
		return
	}
	if dir, ok := os.LookupEnv(holderEnv); ok {
		hold(dir)
		return
	}
	testenv.Main(m)
}

// quiet keeps Pebble from waking up ten times a second, or a bubble could not
// advance by years.
func quiet(o *pebble.Options) {
	o.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
}

func openMem(t *testing.T) *DB {
	return reopen(t, &Options{FS: vfs.NewMem(), tune: quiet})
}

func reopen(t *testing.T, o *Options) *DB {
	db, err := Open("data", o)
	require.NoError(t, err)
	return db
}

func TestStore(t *testing.T) {
	inboxtest.TestStore(t, func(t *testing.T) inbox.Store { return openMem(t).Inbox() }, &inboxtest.Options{
		Seed:        testenv.FreshSeed(t),
		SenderBytes: true,
		Turns:       true,
		Reopen: func(t *testing.T, s inbox.Store) inbox.Store {
			require.NoError(t, s.Close())
			return reopen(t, &s.(store).o).Inbox()
		},
	})
}

func TestState(t *testing.T) {
	inboxtest.TestState(t, func(t *testing.T) inbox.State { return openMem(t).State() }, &inboxtest.Options{
		ReopenState: func(t *testing.T, s inbox.State) inbox.State {
			require.NoError(t, s.Close())
			return reopen(t, &s.(state).o).State()
		},
	})
}

func TestBeyondContract(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		defer db.Close()
		storetest.State(t, db.State())
		storetest.Store(t, db.Inbox(), time.Now, time.Sleep)
	})
}

// sampleCases returns where to begin and how far to step in a long list of cases. A quick run takes
// one case in the given number, chosen by TEST_SEED, or half as many under the race detector.
// With -long it takes a third, and with -full all.
func sampleCases(t *testing.T, one int) (begin, step int) {
	if *full {
		return 0, 1
	}
	if !testenv.Quick() {
		one = 3
	}
	if race.Enabled {
		one *= 2
	}
	begin = testenv.Rand(t).IntN(one)
	t.Logf("one case in %d, starting at %d; -full runs all", one, begin)
	return begin, one
}
