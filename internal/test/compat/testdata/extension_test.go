package compat

// This file lets a release extend the lifetimes of what 0536fc56 has stored.

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
)

// briefStores has the stores of 0536fc56. The path is relative to the directory in which tools/baseline runs the writers.
var briefStores = must(filepath.Abs("../internal/test/compat/testdata/releases/0536fc56.zip"))

// extending returns a writer that copies a relay's store and the named files from a folder of briefStores.
// It then runs a relay on that store, which is 80 days old by then.
func extending(folder string, names ...string) func(*testing.T) {
	return func(t *testing.T) {
		archive := must(zip.OpenReader(briefStores))
		defer archive.Close()
		unpacked := t.TempDir()
		require.NoError(t, os.CopyFS(unpacked, must(fs.Sub(archive, folder))))
		for _, name := range append(names, "relay") {
			require.NoError(t, os.Rename(filepath.Join(unpacked, name), name))
		}
		for _, segment := range must(filepath.Glob("relay/files/*/*/*")) {
			require.NoError(t, os.Chtimes(segment, written, written))
		}

		time.Sleep(time.Until(written.AddDate(0, 0, 80)))
		db := openStore(t, "relay")
		server := &relay.Server{Inbox: db.Inbox(), State: db.State(), Files: db.Files()}
		r := &rig{t: t, server: server, brep: brep.Dialect{Identity: relayID, Durable: true, Logs: true}}
		r.client(client.Config{Identity: identity(99)}) // makes the server begin its work
		time.Sleep(62 * time.Minute)                    // the store trusts the clock again after an hour
		require.NoError(t, server.Close())
	}
}
