//go:build (long || medium) && unix

package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// The current program continues what a release's sotto get has left; see compat/testdata/transfers_test.go.
func TestUnfinishedTransfersOfReleases(t *testing.T) {
	t.Parallel()
	for _, commit := range compat.WithFiles {
		t.Run(commit, func(t *testing.T) {
			dir := filepath.Join(compat.Unpack(t, commit), "transfers")
			read := func(name string) []byte {
				data, err := os.ReadFile(filepath.Join(dir, name))
				require.NoError(t, err)
				return data
			}
			personIn := func(folder string) *person {
				return &person{t: t, program: servetest.Program(t), home: filepath.Join(dir, folder)}
			}
			require.NoError(t, os.Chmod(filepath.Join(dir, "relay", "identity"), 0o600))
			relay := servetest.Serve(t, "--data", filepath.Join(dir, "relay"))

			bob := personIn("by-link")
			get := bob.command("get", "--yes", "http://"+relay.Addr+"/file/#"+string(read("ref")))
			get.Stderr = nil
			out, err := get.CombinedOutput()
			require.NoError(t, err, "%s", out)
			assert.Contains(t, string(out), "of film arrived earlier")
			assert.NotContains(t, string(out), "starting again")
			bob.has("film", read("sender/film"))
			assert.Empty(t, bob.stages())

			carl := personIn("by-code")
			_, got := startSharing(relay, personIn("sender"), carl, "film").exits(t, 0, 0)
			assert.Contains(t, got, "of film arrived earlier")
			carl.has("film", read("sender/film"))
			assert.Empty(t, carl.stages())
		})
	}
}
