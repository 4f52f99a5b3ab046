package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

// TestFollow has a relay die and come back. (One that drains would tell its clients
// when to come back.)
func TestFollow(t *testing.T) {
	t.Parallel()
	home(t)
	relayFile, _ := person(t)
	bob, to := person(t)
	ready := filepath.Join(t.TempDir(), "ready")
	dies := process(t, t.TempDir(), nil,
		"serve", "--memory", "--identity", relayFile, "--listen", "ws://127.0.0.1:0", "--ready", ready)
	require.NoError(t, dies.Start())
	url := awaitReady(t, ready).Listeners[0].URL
	recv := start(t, "recv", "--follow", "--relay", url, "--identity", bob)
	require.Zero(t, sotto(t, "send", "--relay", url, "-m", "one", to).code)
	recv.wants(&recv.out, "one")
	require.NoError(t, dies.Process.Kill())
	require.Error(t, dies.Wait())
	recv.wants(&recv.errOut, "no connection")

	r := start(t, "serve", "--memory", "--identity", relayFile, "--listen", url)
	r.wants(&r.errOut, "ready")
	recv.wants(&recv.errOut, "connected again")
	require.Zero(t, sotto(t, "send", "--relay", url, "-m", "two", to).code)
	recv.wants(&recv.out, "two")
	assert.Zero(t, recv.end())
}

func TestReceiveFails(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t, "--metrics", "127.0.0.1:0")
	me, to := person(t)
	env := environment{"SOTTO_RELAY": r.url, "SOTTO_IDENTITY": me}

	t.Run("replaced", func(t *testing.T) {
		old := start(t, "recv", "--follow", "--relay", r.url, "--identity", me)
		require.Zero(t, sotto(t, "send", "--relay", r.url, "--until", "read", "-m", "here?", to).code)
		got := sottoIn(t, "", env, "recv", idle)
		assert.Zero(t, got.code, got.errOut)
		assert.Equal(t, cli.ExitFailed, <-old.done)
		old.done <- cli.ExitFailed
		assert.Contains(t, old.errOut.String(), "another program has logged in with this identity")
	})
	t.Run("no relay", func(t *testing.T) {
		closed := testenv.FreeAddress(t)
		url := "ws://" + closed
		got := sotto(t, "recv", "--relay", url)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Contains(t, got.errOut, "cannot reach the relay")
		follow := start(t, "recv", "--follow", "--relay", url)
		follow.wants(&follow.errOut, "no connection to "+url)
		assert.Zero(t, follow.end(), "interrupted, as it ends")
	})
	t.Run("nowhere to save", func(t *testing.T) {
		require.Zero(t, sotto(t, "send", "--relay", r.url, to, "main.go").code)
		require.Zero(t, sotto(t, "send", "--relay", r.url, to, "-m", "after it").code)
		got := sottoIn(t, "", env, "recv", "--dir", "main.go", idle)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Regexp(t, portable(`"main.go", cannot be saved, and stays at the relay: .*not a directory`), got.errOut)
		assert.Contains(t, got.errOut, "1 of the files could not be saved")
		assert.Contains(t, got.out, ": after it\n", "the others are shown")
		got = sottoIn(t, "", env, "recv", "--dir", t.TempDir(), idle)
		assert.Zero(t, got.code, got.errOut)
		assert.Contains(t, got.out, "main.go")
		assert.NotContains(t, got.out, "after it")
	})
	t.Run("nobody reads on", func(t *testing.T) { // as with recv | head -1
		for _, text := range []string{"one", "two", "three"} {
			require.Zero(t, sotto(t, "send", "--relay", r.url, to, "-m", text).code)
		}
		out := &shortWriter{lines: 1}
		code := cli.Run(t.Context(), program, newConsole(t, nil, out, io.Discard, env), []string{"sotto", "recv", idle})
		assert.Equal(t, cli.ExitFailed, code)
		assert.Contains(t, out.String(), ": one\n")
		require.Eventually(t, func() bool { // the relay has read the acknowledgement of the first
			_, body := request(t, "GET", r.ready.Metrics)
			return strings.Contains(body, "\nsotto_messages_held 2\n")
		}, wait, tick)
		got := sottoIn(t, "", env, "recv", idle)
		assert.Zero(t, got.code, got.errOut)
		assert.Equal(t, 2, strings.Count(got.out, "\n"))
		assert.Regexp(t, `: two\n.*: three\n$`, got.out)
	})
}

func TestIdle(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		recv, start := bob.start("", "recv", "--idle=2s", "--timeout=1s"), time.Now()
		for range 3 {
			time.Sleep(1500 * time.Millisecond)
			ann.succeeds("send", bob.address, "-m", "x")
		}
		assert.Equal(t, 3, strings.Count(recv.exits(0).out, ": x\n"))
		assert.InDelta(t, 6.5, time.Since(start).Seconds(), 0.2)
	})
}

func TestSkipAndDiscard(t *testing.T) {
	t.Parallel()
	if race.Enabled {
		t.Skip("too slow with the race detector")
	}
	simulate(t, func(t *testing.T, ann, bob *user) {
		photo, _ := large(t, 3_000_000)
		film, data := large(t, console.MaxMessage+1)
		ann.succeeds("send", bob.address, film, "--name", "large")
		ann.succeeds("send", bob.address, photo, photo, photo)
		ann.succeeds("send", bob.address, "-m", "behind them")
		got := bob.fails("recv", "--max-file=1M")
		assert.Contains(t, got.out, "behind them")
		assert.Regexp(t, ann.address+".*--discard", got.errOut)
		assert.Contains(t, got.errOut, "4 of the files could not be saved")
		bob.succeeds("recv")
		bob.has("large", data)

		ann.succeeds("send", bob.address, film, photo)
		bob.succeeds("recv", "--max-file=1M", "--discard")
		assert.Equal(t, result{}, bob.succeeds("recv"))
		assert.Equal(t, 2, strings.Count(ann.succeeds("recv").errOut, "was discarded"))
	})
}

func TestAbandonedOffer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, _ := large(t, console.MaxMessage+1)
		send := ann.start("", "send", bob.address, path)
		time.Sleep(time.Second)
		assert.Equal(t, cli.ExitFailed, send.end())
		assert.Contains(t, bob.fails("recv").errOut, "incomplete files")
		start := time.Now()
		assert.Contains(t, bob.fails("recv").errOut, "--discard")
		bob.succeeds("recv", "--discard")
		assert.Equal(t, result{}, bob.succeeds("recv"))
		assert.Less(t, time.Since(start), 10*time.Second)
	})
}

func TestUnreadableMail(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	do := func(code int, args ...string) result {
		t.Helper()
		return start(t, append(args, "--relay", r.url)...).exits(code)
	}
	const short = "--idle=100ms"
	do(0, "id", "--pairing", "--state", "--identity", bob)
	key, err := os.ReadFile(bob)
	require.NoError(t, err)
	copied := bob + "-copy"
	require.NoError(t, os.WriteFile(copied, key, 0o600))
	do(0, append([]string{"send", to}, slices.Repeat([]string{"flags.go"}, 5)...)...)

	got := do(cli.ExitFailed, "recv", short, "--identity", copied)
	assert.Regexp(t, `^sotto: .*\.state directory.*\nsotto: 5 of the messages could not be read.*\n$`, got.errOut)
	assert.Regexp(t, `^(.*\(id \w{32}\): it could not be read.*send it again.*\n){5}$`, do(0, "recv", short).errOut)
	do(0, "send", to, "-m", "new")
	assert.Contains(t, do(cli.ExitFailed, "recv", short, "--identity", copied).out, ": new\n")
	assert.Equal(t, 5, strings.Count(do(0, "recv", short, "--identity", bob).out, "saved as"))

	do(0, "id", "--pairing", "--state", "--identity", copied)
	do(0, "send", to, "-m", "lost")
	require.NoError(t, os.RemoveAll(copied+account.StateSuffix))
	assert.Contains(t, do(0, "recv", short, "--discard", "--identity", copied).errOut, "was discarded")
	assert.Equal(t, result{}, do(0, "recv", short, "--identity", copied))
}
