//go:build long || medium

package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestSendLargeFile(t *testing.T) {
	t.Parallel()
	if race.Enabled {
		t.Skip("long, and no race that others have not")
	}
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	dir := filepath.Join(t.TempDir(), "films")
	path, data := large(t, 9<<20)
	recv := start(t, "recv", "--follow", "--json", "--relay", r.url, "--identity", bob, "--dir", dir)
	got := sotto(t, "send", "--relay", r.url, "--timeout", "10s", to, path)
	require.Zero(t, got.code, got.errOut)
	assert.Regexp(t, `^film.mp4: received by `+to[:8]+` \((\w+ ){5}\w+\)\n$`, got.out)
	recv.wants(&recv.out, `"path"`)
	saved, err := os.ReadFile(filepath.Join(dir, "film.mp4"))
	require.NoError(t, err)
	assert.Equal(t, sha256.Sum256(data), sha256.Sum256(saved))
	lines := strings.Split(strings.TrimSpace(recv.out.String()), "\n")
	var first struct {
		Type, Peer, Name string
		Done, Size       int64
	}
	require.NoError(t, json.Unmarshal([]byte(lines[0]), &first))
	assert.Equal(t, "progress", first.Type)
	assert.Equal(t, "film.mp4", first.Name)
	assert.EqualValues(t, len(data), first.Size)
	assert.Len(t, first.Peer, 64)
	type record struct {
		From, ID, Type, Protection, Text, Data, Name, Path string
		Bytes, Suite                                       int
	}
	var last record
	require.NoError(t, json.Unmarshal([]byte(lines[len(lines)-1]), &last))
	assert.Equal(t, record{
		From: first.Peer, ID: last.ID, Type: "file", Protection: "sealed",
		Name: "film.mp4", Path: filepath.Join(dir, "film.mp4"), Bytes: len(data),
	}, last)
	assert.Len(t, last.ID, 32)
	assert.Zero(t, recv.end())
}

// TestSendLargeFileAgain has recv end in the middle, and then send.
func TestSendLargeFileAgain(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if race.Enabled {
		t.Skip("long, and no race that others have not")
	}
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	dir := t.TempDir()
	path, data := large(t, 40<<20)
	receive := func() *running {
		return start(t, "recv", "--follow", "--relay", r.url, "--identity", bob, "--dir", dir)
	}
	send := func() *running { return start(t, "send", "--json", "--relay", r.url, to, path) }
	some := func() bool {
		found, err := filepath.Glob(filepath.Join(dir, ".sotto-*.part"))
		if err != nil || len(found) != 1 {
			return false
		}
		info, err := os.Stat(found[0])
		return err == nil && info.Size() > 1<<20
	}
	first, s := receive(), send()
	require.Eventually(t, some, wait, tick)
	assert.Zero(t, first.end())
	assert.Contains(t, first.errOut.String(), "incomplete files: 1; run sotto recv again")
	assert.Equal(t, cli.ExitFailed, s.end())
	assert.Contains(t, s.errOut.String(), "interrupted")

	second, s := receive(), send()
	require.Eventually(t, func() bool { return len(s.done) > 0 }, wait, tick)
	assert.Zero(t, s.end(), s.errOut.String())
	second.wants(&second.out, "saved as")
	assert.NotContains(t, s.out.String(), `"done":16384`, "it went on where it was")
	saved, err := os.ReadFile(filepath.Join(dir, "film.mp4"))
	require.NoError(t, err)
	assert.True(t, bytes.Equal(data, saved))
	assert.Zero(t, second.end())
}

func TestReceiveRefuses(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	path, data := large(t, 5<<20)
	for _, limit := range []string{"--max-file=4M", "--max-file=0", "--max-dir=4M"} {
		flag, _, _ := strings.Cut(limit, "=")
		dir := filepath.Join(t.TempDir(), "none")
		recv := start(t, "recv", "--follow", "--relay", r.url, "--identity", bob, "--dir", dir, limit)
		got := sotto(t, "send", "--relay", r.url, to, path)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Contains(t, got.errOut, "film.mp4 was not accepted by "+to[:8]+": it exceeds the recipient's --max-file or --max-dir")
		recv.wants(&recv.errOut, `"film.mp4", of 5.0 MiB was refused: .*`+flag+` .*raise that limit`)
		assert.Zero(t, recv.end())
		assert.NoDirExists(t, filepath.Join(dir, "film.mp4"))
		found, err := filepath.Glob(filepath.Join(dir, ".*"))
		assert.NoError(t, err)
		assert.Empty(t, found, "nothing is written before it is accepted")
	}

	small := filepath.Join(t.TempDir(), "small")
	require.NoError(t, os.WriteFile(small, data[:2000], 0o600))
	require.Zero(t, sotto(t, "send", "--relay", r.url, to, small).code)
	for _, limit := range []string{"--max-file=1K", "--max-dir=1K"} {
		got := sotto(t, "recv", "--relay", r.url, "--identity", bob, "--dir", t.TempDir(), limit, idle)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Regexp(t, `"small", cannot be saved, and stays at the relay: .* larger than `+strings.TrimSuffix(limit, "=1K"), got.errOut)
	}
	got := sotto(t, "recv", "--relay", r.url, "--identity", bob, "--dir", t.TempDir(), "--max-file=0", idle)
	assert.Contains(t, got.errOut, "--max-file 0 refuses all files")
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, "--dir", t.TempDir(), "--max-file=2K", idle)
	assert.Zero(t, got.code, got.errOut)
}

// TestOthersLeaveFiles checks that a command that is not recv neither takes nor
// refuses a file.
func TestOthersLeaveFiles(t *testing.T) {
	t.Parallel()
	if race.Enabled {
		t.Skip("long, and no race that others have not")
	}
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	path, _ := large(t, 5<<20)
	sub := start(t, "sub", "--relay", r.url, "--identity", bob, "a")
	s := start(t, "send", "--relay", r.url, to, path)
	require.Never(t, func() bool { return len(s.done) > 0 }, time.Second, 100*time.Millisecond, "it waits")
	assert.Zero(t, sub.end())
	recv := start(t, "recv", "--relay", r.url, "--identity", bob, "--dir", t.TempDir(), "--idle", "5s")
	recv.wants(&recv.out, "saved as")
	require.Eventually(t, func() bool { return len(s.done) > 0 }, wait, tick)
	assert.Zero(t, s.end(), s.errOut.String())
}

// sendSlowly starts a transfer of six seconds, and returns after one.
func sendSlowly(t *testing.T, from, to *user, args ...string) (path string, send, recv *running) {
	from.net.Set(relaytest.Faults{Bandwidth: 1 << 20}, relaytest.Faults{Bandwidth: 1 << 20})
	path, _ = large(t, 6<<20)
	recv, send = to.start("", "recv", "--idle=2s"), from.start("", append([]string{"send", to.address, path}, args...)...)
	time.Sleep(time.Second)
	return path, send, recv
}

func TestFileShrinksDuringTransfer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, send, recv := sendSlowly(t, ann, bob)
		require.NoError(t, os.Truncate(path, 0))
		assert.Contains(t, send.exits(cli.ExitFailed).errOut, "film.mp4 changed while it was being sent")
		assert.Contains(t, recv.exits(0).errOut, "it changed or became unreadable during the transfer")
		assert.Empty(t, bob.files())
	})
}

func TestRecvShowsTheSenderOfALargeFile(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		_, _, recv := sendSlowly(t, ann, bob)
		assert.Contains(t, recv.exits(0).errOut, ann.address)
	})
}

func TestDiscardRemovesIncompleteFiles(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		_, send, recv := sendSlowly(t, ann, bob, "--until=read") // so the relay keeps no offer
		send.end()
		time.Sleep(10 * time.Second)
		recv.end()
		assert.Contains(t, bob.succeeds("recv").errOut, "incomplete files hidden in "+bob.dir)
		assert.Len(t, bob.files(), 1)
		bob.succeeds("recv", "--discard")
		assert.Empty(t, bob.files())
	})
}

func TestUnwritableDirectory(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, _ := large(t, console.MaxMessage+1)
		recv := bob.start("", "recv", "--idle=2s", "--dir", filepath.Join(path, "below a file"))
		assert.Contains(t, ann.fails("send", bob.address, path).errOut, "the recipient cannot write to their directory")
		got := recv.exits(cli.ExitFailed).errOut
		assert.Contains(t, got, "choose another --dir")
		assert.NotContains(t, got, "stays at the relay")
	})
}

func TestTransferThatWaitsForTheQuotaNamesIt(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t, "--limit", "brep-inbox-per-sender=1")
	_, to := person(t)
	path, _ := large(t, console.MaxMessage+1)
	start(t, "send", "--relay", r.url, to, "-m", "the only one").exits(0)
	got := start(t, "send", "--relay", r.url, "--until=read", "--timeout=2s", to, path).exits(cli.ExitFailed)
	assert.Regexp(t, "brep-inbox-per-sender.*repeat the command", got.errOut)
}
