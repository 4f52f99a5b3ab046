//go:build long || medium

package compat

import (
	"io"
	"os"
	"path"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
)

const day = 24 * time.Hour

// lastBrief is the last release that kept letters for 7 days, and logs and files for 90.
const lastBrief = "0536fc56"

// setLifetimes keeps a relay from extending anything, so that it shows what earlier runs have written.
var setLifetimes = relay.Limits{LogTTL: day, FileTTL: day, Dialects: map[string]relay.DialectLimits{"brep": {InboxTTL: day}}}

// An agedCheck checks a relay with the store in a folder of a release's data.
type agedCheck struct {
	folder string
	check  func(*testing.T, *rig)
}

var agedChecks = map[string]agedCheck{
	"chat": {".", func(t *testing.T, r *rig) {
		want := []string{"first", "before the removal", "after the removal"}
		assert.Equal(t, want, readChat(t.Context(), t, hostedGroup(r), history.Cursor{}))
	}},
	"file": {"services", func(t *testing.T, r *rig) {
		ref := must(files.ParseRef(string(must(os.ReadFile("file")))))
		f, err := files.Open(t.Context(), r.client(client.Config{Identity: joined}), ref)
		require.NoError(t, err)
		defer f.Close()
		assert.Equal(t, attachment, string(must(io.ReadAll(f))))
	}},
	"letters": {".", func(t *testing.T, r *rig) {
		var stored []time.Time
		for e, err := range r.server.Inbox.Entries(t.Context(), relay.KeyAddress(bob.Public()), 0) {
			require.NoError(t, err)
			stored = append(stored, e.Stored)
		}
		require.NotEmpty(t, stored)
		assert.WithinDuration(t, written, stored[0], time.Hour)
	}},
}

func hostedGroup(r *rig) *client.Group {
	member := r.client(client.Config{Identity: identity(12), Store: openStore(r.t, "members").State()})
	return member.Group(identity(10).Public(), crypto.GroupID(must(os.ReadFile("hosted"))))
}

// unpackWithTimes unpacks a folder of the release lastBrief, and gives the stored files the time of their upload, which
// the archive lacks.
func unpackWithTimes(t *testing.T, folder string) {
	t.Chdir(unpackFolder(t, lastBrief, folder))
	for _, segment := range must(filepath.Glob("relay/files/*/*/*")) {
		require.NoError(t, os.Chtimes(segment, written, written))
	}
}

// serve returns a rig whose server has begun its work.
func serve(t *testing.T, s *relay.Server) *rig {
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	r := &rig{t: t, server: s, brep: brep.Dialect{Identity: relayID, Durable: true, Logs: true}}
	r.client(client.Config{Identity: identity(99)})
	return r
}

// runOnDisk runs a relay for the duration of check, at a time when its store has the given age.
func runOnDisk(t *testing.T, age time.Duration, limits relay.Limits, check func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(written) + age)
		db := must(disk.Open("relay", nil))
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		r := serve(t, &relay.Server{Inbox: db.Inbox(), State: db.State(), Files: db.Files(), Limits: limits})
		check(t, r)
	})
}

// awaitPurge waits long enough for a store that was closed for a long time to trust the clock again, and for the
// relay to purge it.
func awaitPurge(*testing.T, *rig) { time.Sleep(62 * time.Minute) }

func TestReleasedStoreLastsOnDisk(t *testing.T) {
	testenv.Long(t)
	for name, c := range agedChecks {
		t.Run(name, func(t *testing.T) {
			unpackWithTimes(t, c.folder)
			runOnDisk(t, 80*day, relay.Limits{}, awaitPurge)
			runOnDisk(t, 445*day, setLifetimes, c.check)
		})
	}
}

// The folder "extended" has stores of lastBrief that the release has extended; see testdata/extension_test.go.
func TestReleasedLongLifetimes(t *testing.T) {
	testenv.Long(t)
	for _, commit := range WithPools {
		for _, origin := range []string{".", "extended"} {
			for name, c := range agedChecks {
				t.Run(path.Join(commit, origin, name), func(t *testing.T) {
					t.Chdir(unpackFolder(t, commit, path.Join(origin, c.folder)))
					runOnDisk(t, 445*day, setLifetimes, func(t *testing.T, r *rig) {
						awaitPurge(t, r)
						c.check(t, r)
					})
				})
			}
		}
	}
}

func TestReleasedStoreKeepsLifetimesThatAreSet(t *testing.T) {
	testenv.Long(t)
	unpackWithTimes(t, ".")
	runOnDisk(t, 100*day, relay.Limits{LogTTL: 90 * day}, func(t *testing.T, r *rig) {
		agedChecks["letters"].check(t, r)
		assert.Empty(t, readChat(t.Context(), t, hostedGroup(r), history.Cursor{}))
	})
}

func TestExtendedChatSaysWhetherEntriesMayHaveExpired(t *testing.T) {
	testenv.Long(t)
	for age, want := range map[time.Duration]bool{80 * day: false, 100 * day: true} {
		check := func(t *testing.T, r *rig) {
			for e, err := range must(history.Open(t.Context(), hostedGroup(r), "chat", nil)).Read(t.Context(), history.Cursor{}) {
				require.NoError(t, err)
				assert.Equal(t, want, e.Expired)
				break
			}
		}
		t.Run(age.String(), func(t *testing.T) {
			unpackWithTimes(t, ".")
			runOnDisk(t, age, relay.Limits{}, check)
			runOnDisk(t, 445*day, relay.Limits{}, check) // the roster has been renewed
		})
	}
}

// This test uses the real clock, according to which all former lifetimes have passed.
func TestReleasedStoreLastsInPostgreSQL(t *testing.T) {
	testenv.Long(t)
	require.Greater(t, time.Since(written), 90*day)
	t.Cleanup(pgtest.StopShared)
	url := pgtest.Shared(t).URL()
	for name, c := range agedChecks {
		t.Run(name, func(t *testing.T) {
			unpackWithTimes(t, c.folder)
			db := must(postgres.Open(t.Context(), url, &postgres.Options{Schema: pgtest.Schema()}))
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			_, _, err := db.Import(t.Context(), openStore(t, "relay"))
			require.NoError(t, err)
			r := serve(t, &relay.Server{Cluster: db, Files: blob.NewDir("relay/files")})
			must(db.Inbox().Purge(t.Context(), 1000, nil))
			c.check(t, r)
		})
	}
}
