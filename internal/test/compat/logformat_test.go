//go:build long || medium

package compat

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
)

// A fullDisk has a little less free space than the store's reserve, so logs are not converted.
type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 120 << 20, TotalBytes: 1 << 40}, nil
}

// exported returns the entries of a store by their numbers.
func exported(t *testing.T, o *disk.Options) map[uint64]*inbox.Entry {
	db, entries := must(disk.Open("relay", o)), make(map[uint64]*inbox.Entry)
	require.NoError(t, db.Export(t.Context(),
		func(e *inbox.Entry, _ bool) error { entries[e.Seq] = e; return nil },
		func(string, inbox.Item) error { return nil }))
	require.NoError(t, db.Close())
	return entries
}

func TestConversionOfReleasedLogs(t *testing.T) {
	for _, commit := range Commits {
		t.Run(commit, func(t *testing.T) {
			unpack(t, commit)
			before := exported(t, &disk.Options{FS: fullDisk{vfs.Default}})
			require.NotEmpty(t, before)
			if !slices.Contains(WithFiles, commit) { // later releases write version 2 themselves
				assert.Contains(t, string(must(os.ReadFile("relay/STORE"))), "version 1\n")
			}

			assert.Equal(t, before, exported(t, nil))
			version := "version 1\n"
			if slices.Contains(WithLogs, commit) {
				version = "version 2\n"
			}
			assert.Contains(t, string(must(os.ReadFile("relay/STORE"))), version)
		})
	}
}

func TestRemovalOnFullDisk(t *testing.T) {
	for _, converted := range []bool{false, true} {
		t.Run(fmt.Sprint("converted=", converted), func(t *testing.T) {
			unpack(t, WithLogs[0])
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(written) + time.Hour)
				if converted {
					require.NoError(t, must(disk.Open("relay", nil)).Close())
				}
				db := must(disk.Open("relay", &disk.Options{FS: fullDisk{vfs.Default}}))
				t.Cleanup(func() { require.NoError(t, db.Close()) })
				r := newRigOn(t, db, mesh.Config{Identity: relayID, Admission: mesh.Open{}})
				r.brep.Logs = true

				owner, member := identity(10), identity(12)
				c := r.client(client.Config{Identity: owner, Store: openStore(t, "members").State()})
				g := c.Group(owner.Public(), crypto.GroupID(must(os.ReadFile("hosted"))))
				require.True(t, db.Full())
				require.Len(t, r.listGroups(member), 1)
				require.NoError(t, g.Remove(t.Context(), member.Public()))
				assert.Empty(t, r.listGroups(member))
			})
		})
	}
}
