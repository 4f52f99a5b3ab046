package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestID(t *testing.T) {
	t.Parallel()
	config := home(t)
	made := sotto(t, "id")
	require.Zero(t, made.code, made.errOut)
	assert.Regexp(t, `^address      [0-9a-f]{64}\nfingerprint  (\w+ ){5}\w+\nfile         .*[/\\]sotto[/\\]identity\nx25519       [0-9a-f]{64}\n$`, made.out)
	assert.Equal(t, made, sotto(t, "id"))
	info, err := os.Stat(config)
	require.NoError(t, err)
	if !onWindows {
		assert.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	}

	var shown struct{ Address, Fingerprint, File string }
	require.NoError(t, json.Unmarshal([]byte(sotto(t, "id", "--json").out), &shown))
	assert.Contains(t, made.out, shown.Address)
	assert.Contains(t, made.out, shown.Fingerprint)
	assert.Equal(t, filepath.Join(config, "identity"), shown.File)

	needsUnix(t, "permission bits")
	require.NoError(t, os.Chmod(shown.File, 0o644))
	r := sotto(t, "id")
	assert.Equal(t, cli.ExitFailed, r.code)
	assert.Contains(t, r.errOut, "chmod 600")
}

// TestStateKeeps checks that what cannot be sent is sent by the next command.
func TestStateKeeps(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	me, _ := person(t)
	bob, to := person(t)
	const nowhere = "ws://127.0.0.1:1"
	got := sotto(t, "send", "--relay", nowhere, "--identity", me, "--state", "--timeout", "300ms", to, "-m", "too early")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Regexp(t, "cannot be queued offline, because only the relay has the card .*; nothing was sent", got.errOut)

	r := runRelay(t)
	require.Zero(t, sotto(t, "recv", "--relay", r.url, "--identity", bob, idle).code)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "--identity", me, to, "-m", "first").code)
	got = sotto(t, "send", "--relay", nowhere, "--identity", me, "--timeout", "300ms", to, "-m", "for later", "token.go")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "no connection to "+nowhere+", retrying")
	assert.Regexp(t, `the message is kept in .*identity.state, and the next command with this identity will resend it .*; token.go and any files after it were not sent\n$`, got.errOut)
	got = sotto(t, "send", "--relay", nowhere, "--identity", me, "--timeout", "300ms", to, "-m", "this too")
	assert.Equal(t, cli.ExitFailed, got.code, "a state that is there is used")
	assert.Contains(t, got.errOut, "is kept in")
	got = sotto(t, "pub", "--relay", nowhere, "--identity", me, "topic", "not this")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "cannot reach the relay")

	got = sotto(t, "recv", "--relay", r.url, "--identity", me, idle)
	require.Zero(t, got.code, got.errOut)
	assert.Contains(t, got.errOut, "an earlier message to "+to[:8]+" is now stored")
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, idle)
	assert.Regexp(t, `^.*: first\n.*: for later\n.*: this too\n$`, got.out)
	got = sotto(t, "recv", "--relay", r.url, "--identity", me, idle)
	require.Zero(t, got.code, got.errOut)
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, idle)
	assert.Equal(t, result{}, got, "nothing twice")
}

// TestStateOpens checks that what was sealed to the keys in a state can be opened, as
// long as there is the state.
func TestStateOpens(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	require.Zero(t, sotto(t, "recv", "--state", "--relay", r.url, "--identity", bob, idle).code)
	require.Zero(t, sotto(t, "send", "--relay", r.url, to, "-m", "one").code)
	got := sotto(t, "pub", "--relay", r.url, "--identity", bob, "topic", "x")
	require.Zero(t, got.code, got.errOut)
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, idle)
	assert.Contains(t, got.out, ": one\n")
	assert.NotContains(t, got.errOut, "dropped")
}

func TestStateFails(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	me, to := person(t)
	send := func() result { return sotto(t, "send", "--relay", r.url, "--identity", me, "--state", to, "-m", "x") }
	db, err := disk.Open(me+account.StateSuffix, nil)
	require.NoError(t, err)
	got := send()
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Regexp(t, `^sotto: cannot open the identity's state directory: .*\.state is in use by process \d+`, got.errOut)
	require.NoError(t, db.Close())
	require.Zero(t, send().code)

	require.NoError(t, os.RemoveAll(me+account.StateSuffix))
	require.NoError(t, os.WriteFile(me+account.StateSuffix, []byte("x"), 0o600))
	got = send()
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "cannot open the identity's state directory: ")
}
