//go:build long || medium

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox/disk"
)

// storeLetter leaves a letter at a relay for a new user, and returns that user's identity file.
func storeLetter(t *testing.T, relay *running) (recipient string) {
	t.Helper()
	sender, _ := person(t)
	recipient, address := person(t)
	sent := sotto(t, "send", "--identity", sender, "--relay", relay.url, "-m", "see you at noon", address)
	require.Contains(t, sent.out, "stored for", sent.errOut)
	return recipient
}

// refusedServe runs a relay that must not start, and returns its error.
func refusedServe(t *testing.T, env environment, args ...string) string {
	t.Helper()
	got := sottoIn(t, "", env, append([]string{"serve", "--listen", "ws://127.0.0.1:0", "--log-level", "error"}, args...)...)
	require.Equal(t, cli.ExitFailed, got.code, got.errOut)
	return got.errOut
}

func TestServeKeepsItsDataByDefault(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(home(t), "serve", "default")
	first := runRelayIn(t, nil)
	assert.Contains(t, strings.ReplaceAll(first.errOut.String(), `\\`, `\`), dir)
	recipient := storeLetter(t, first)
	require.Zero(t, first.end())
	assert.True(t, serve.HoldsData(dir))

	second := runRelayIn(t, nil)
	assert.Equal(t, first.key, second.key)
	assert.Contains(t, sotto(t, "recv", "--identity", recipient, "--relay", second.url, idle).out, "see you at noon")
}

func TestEachPresetAndIdentityHasItsOwnData(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(home(t), "serve")
	ann, annsKey := person(t)
	created := filepath.Join(t.TempDir(), "created")
	runRelayIn(t, nil)
	runRelayIn(t, nil, "--preset", "Brainstorm")
	runRelayIn(t, nil, "--preset", "brainstorm", "--identity", ann)
	createdKey := runRelayIn(t, nil, "--identity", created).key
	require.Zero(t, runRelayIn(t, nil, "--identity", ann).end())

	moved := filepath.Join(t.TempDir(), "moved")
	require.NoError(t, os.Rename(ann, moved))
	runRelayIn(t, nil, "--identity", moved)
	entries, err := os.ReadDir(parent)
	require.NoError(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := []string{
		"default", "default-" + annsKey[:16], "default-" + createdKey[:16], "brainstorm", "brainstorm-" + annsKey[:16],
	}
	assert.ElementsMatch(t, want, names)
}

func TestStateDirectoryIsTheDefault(t *testing.T) {
	t.Parallel()
	config, first, second, chosen := home(t), t.TempDir(), t.TempDir(), t.TempDir()
	env := environment{"STATE_DIRECTORY": first + string(filepath.ListSeparator) + second}
	runRelayIn(t, env, "--data", chosen)
	runRelayIn(t, env, "--memory")
	assert.False(t, serve.HoldsData(first))

	relay := runRelayIn(t, env)
	assert.Contains(t, strings.ReplaceAll(relay.errOut.String(), `\\`, `\`), first)
	assert.FileExists(t, filepath.Join(first, "identity"))
	assert.DirExists(t, serve.StoreDir(first))
	assert.False(t, serve.HoldsData(second))
	assert.NoDirExists(t, config)
}

func TestMemoryKeepsNothing(t *testing.T) {
	t.Parallel()
	config := home(t)
	first := runRelayIn(t, nil, "--memory")
	require.Zero(t, first.end())
	assert.Contains(t, first.errOut.String(), "memory, lost at a restart")
	assert.NotContains(t, first.errOut.String(), "WARN")
	assert.NotEqual(t, first.key, runRelayIn(t, nil, "--memory").key)
	assert.NoDirExists(t, config)
}

func TestUnusableDefaultDirectoryNamesBothFlags(t *testing.T) {
	t.Parallel()
	const bothFlags = ".*--data DIR.*--memory"
	home(t)
	runRelayIn(t, nil)
	assert.Regexp(t, "in use"+bothFlags, refusedServe(t, nil))

	file := fileWith(t, "")
	assert.Regexp(t, "mkdir"+bothFlags, refusedServe(t, environment{"STATE_DIRECTORY": filepath.Join(file, "data")}))

	setHome(t, func() (string, error) { return "", errors.New("$HOME is not defined") })
	assert.Regexp(t, "HOME is not defined"+bothFlags, refusedServe(t, nil))
}

func TestStoreWithoutItsIdentityIsRefused(t *testing.T) {
	t.Parallel()
	home(t)
	data := t.TempDir()
	identity, kept := filepath.Join(data, "identity"), filepath.Join(t.TempDir(), "kept")
	first := runRelay(t, "--data", data)
	storeLetter(t, first)
	require.Zero(t, first.end())
	require.NoError(t, os.Rename(identity, kept))

	const refusal = "has data, but its identity file .* is missing.*backup.*--identity FILE.*sotto id"
	assert.Regexp(t, refusal, refusedServe(t, nil, "--data", data))
	assert.Regexp(t, refusal, refusedServe(t, nil, "--data", data, "--quarantine"))
	assert.Regexp(t, refusal, refusedServe(t, environment{"STATE_DIRECTORY": data}))
	assert.NoFileExists(t, identity)
	assert.Regexp(t, refusal, refusedServe(t, nil, "--data", data, "--identity", kept+"-misspelled"))
	assert.NoFileExists(t, kept+"-misspelled")

	second := runRelay(t, "--data", data, "--identity", kept)
	assert.Equal(t, first.key, second.key)
	require.Zero(t, second.end())

	require.Zero(t, sotto(t, "id", "--identity", identity).code)
	assert.NotEqual(t, first.key, runRelay(t, "--data", data).key)
}

func TestIdentityIsCreatedBeforeTheStore(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	refusedServe(t, nil, "--data", data, "--identity", filepath.Join(data, "no", "identity"))
	assert.NoDirExists(t, serve.StoreDir(data))
}

// An earlier release left an empty store without an identity if its first start failed.
func TestEmptyStoreGetsAnIdentity(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	db, err := disk.Open(serve.StoreDir(data), nil)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	runRelay(t, "--data", data)
	assert.FileExists(t, filepath.Join(data, "identity"))
}
