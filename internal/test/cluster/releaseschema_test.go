//go:build (long || medium) && unix

package cluster

import (
	"path"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// Current nodes take over the PostgreSQL schema of a node of an earlier release, with its waiting letters and its groups.
func TestReleasedSchema(t *testing.T) {
	t.Parallel()
	withClusters := compat.Commits[1:]
	compat.All(t, withClusters, func(t *testing.T, released string) {
		identity := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, testenv.Identity(t).Save(identity))
		database := pgtest.New(t, &pgtest.Options{Settings: []string{"wal_level = logical"}})
		args := []string{"--identity", identity, "--cluster", database.URL(), "--contacts", "open"}
		old := servetest.ServeWith(t, released, args...)
		alice, bob := newPerson(t, released), newPerson(t, released)
		bob.run("recv", "--relay", old.URL(), "--idle", "200ms") // publishes his card
		alice.run("send", "--relay", old.URL(), "--until", "stored", "-m", "an old letter", bob.address)
		hasGroups := slices.Contains(compat.WithFiles, path.Base(t.Name()))
		if hasGroups {
			alice.run("group", "create", "team", "--relay", old.URL())
			alice.run("post", "team", "--relay", old.URL(), "-m", "an old post")
		}

		database.SQL(t, "CREATE PUBLICATION everything FOR ALL TABLES") // to join now, a node must upgrade the schema
		current := upgrade(t, old, args)
		alice.program = servetest.Program(t)
		bob.program = servetest.Program(t)
		alice.run("send", "--relay", current.URL(), "--until", "stored", "-m", "a new letter", bob.address)
		next := bob.follow(current.URL())
		assert.Contains(t, next(), "an old letter")
		assert.Contains(t, next(), "a new letter")
		if hasGroups {
			assert.Contains(t, string(alice.run("read", "team", "--relay", old.URL(), "--last", "5")), "an old post")
		}
		tryDialects(t, pair{current.Addr, servetest.Serve(t, args...).Addr})
	})
}
