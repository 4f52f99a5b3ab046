package sqlitestore

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
)

func open(t testing.TB, dir string, o *Options) *DB {
	db, err := Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// openUnsynced is for the conformance suites, whose thousands of commits would take minutes on some disks.
func openUnsynced(t *testing.T, dir string) *DB {
	db := open(t, dir, nil)
	run(t, db, "PRAGMA synchronous = OFF")
	return db
}

// run executes SQL behind the back of the store.
func run(t *testing.T, db *DB, statement string) {
	require.NoError(t, db.use(t.Context(), func(c *conn) error {
		_, err := c.exec(statement)
		return err
	}))
}

func TestStoreConformance(t *testing.T) {
	var dir string
	inboxtest.TestStore(t, func(t *testing.T) inbox.Store {
		dir = filepath.Join(t.TempDir(), "a name with ?, # and %41")
		return openUnsynced(t, dir).Inbox()
	}, &inboxtest.Options{
		SenderBytes: true,
		Reopen: func(t *testing.T, s inbox.Store) inbox.Store {
			require.NoError(t, s.Close())
			return openUnsynced(t, dir).Inbox()
		},
	})
}

func TestStateConformance(t *testing.T) {
	var dir string
	inboxtest.TestState(t, func(t *testing.T) inbox.State {
		dir = t.TempDir()
		return openUnsynced(t, dir).State()
	}, &inboxtest.Options{
		ReopenState: func(t *testing.T, s inbox.State) inbox.State {
			require.NoError(t, s.Close())
			return openUnsynced(t, dir).State()
		},
	})
}
