//go:build (long || medium) && unix

package main

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
)

// recvFailingOn returns a command whose program prints its input, and fails if that matches a shell pattern.
func recvFailingOn(pattern string, flags ...string) []string {
	script := `read -r line; printf '%s\n' "$line"; case $line in ` + pattern + `) exit 7; esac`
	return append(append([]string{"recv"}, flags...), "--exec", "--", "sh", "-c", script)
}

// attemptsIn lists the text and the attempt of each line of JSON.
func attemptsIn(out string) string {
	return regexp.MustCompile(`.*"text":"(\w+)".*"attempt":(\d+).*\n`).ReplaceAllString(out, "$1$2 ")
}

func TestExecAcknowledgesOnlySuccess(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		for _, text := range []string{"a", "b", "c"} {
			ann.succeeds("send", bob.address, "-m", text)
		}
		assert.Contains(t, bob.start("", "recv", "--exec", "cat -n").exits(cli.ExitUsage).errOut, "no shell is used")
		got := bob.fails(recvFailingOn(`*'"b"'*`, "--discard")...)
		assert.Equal(t, "a1 b1 ", attemptsIn(got.out))
		assert.Contains(t, got.errOut, "(exit status 7); the relay keeps it")
		assert.Contains(t, bob.fails("recv", "--exec", "--", "sh", "-c", "kill -9 $$").errOut, "signal: killed")
		assert.Equal(t, "b1 c1 ", attemptsIn(bob.succeeds("recv", "--exec", "cat").out))
		assert.Empty(t, bob.succeeds("recv").out)
	})
}

func TestExecNeedNotReadItsInput(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", strings.Repeat("x", 200<<10))
		assert.Equal(t, "$HOME; *  \"a\"\n", bob.succeeds("recv", "--exec", "echo", "$HOME; *", "", `"a"`).out)
		assert.Empty(t, bob.succeeds("recv").out)
	})
}

func TestExecRetriesWhileOtherSendersGoOn(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", "a")
		ann.succeeds("send", bob.address, "-m", "b")
		newUser(t, ann.relay).succeeds("send", bob.address, "-m", "c")
		following := bob.start("", recvFailingOn(`*'"a"'*'"attempt":'[123]*`, "--follow")...)
		time.Sleep(5 * time.Second)
		assert.Equal(t, "a1 c1 a2 a3 ", attemptsIn(following.out.String()))
		assert.Contains(t, following.errOut.String(), "trying again in 4s")
		time.Sleep(5 * time.Second)
		assert.Equal(t, "a1 c1 a2 a3 a4 b1 ", attemptsIn(following.out.String()))
		assert.Zero(t, following.end())
		assert.Empty(t, bob.succeeds("recv").out)
	})
}

func TestExecSavesAFileOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, fileWith(t, "content"))
		assert.NotContains(t, bob.fails("recv", "--exec", "false").errOut, "--exec=false")
		assert.Empty(t, bob.files())
		assert.Contains(t, bob.succeeds("recv", "--exec", "cat").out, filepath.Join(bob.dir, "file"))
		bob.has("file", []byte("content"))
	})
}

func TestExecLeavesAFileInParts(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, data := large(t, 5<<20)
		bob.succeeds("recv")
		ann.succeeds("send", bob.address, path)
		got := bob.fails("recv", "--exec", "cat")
		assert.Empty(t, got.out)
		assert.Contains(t, got.errOut, "stays at the relay: --exec takes only files")
		bob.succeeds("recv")
		bob.has("film.mp4", data)
	})
}

func TestRecvDiscardsLateLetters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		config := &client.Config{Identity: testenv.Identity(t), Dial: ann.dial, Logger: slog.New(slog.DiscardHandler)}
		c, err := client.New(t.Context(), config)
		require.NoError(t, err)
		defer c.Close()
		to, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		inAnHour := time.Now().Add(time.Hour)
		for _, deadline := range []time.Time{inAnHour, time.Now().Add(time.Second)} {
			_, err = c.Send(t.Context(), to, client.Text("unlock"), client.Deadline(deadline))
			require.NoError(t, err)
		}
		time.Sleep(2 * time.Second)

		began := time.Now()
		got := bob.succeeds("recv", "--exec", "cat")
		assert.Less(t, time.Since(began), 5*time.Second)
		assert.Contains(t, got.errOut, "was discarded, because its deadline has passed")
		var only struct{ Deadline time.Time }
		require.NoError(t, json.Unmarshal([]byte(got.out), &only))
		assert.WithinDuration(t, inAnHour, only.Deadline, time.Millisecond)
	})
}

func TestExecIsInterrupted(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	identity, address := person(t)
	env := environment{"SOTTO_RELAY": runRelay(t).url, "SOTTO_IDENTITY": identity}
	startIn(t, env, "send", address, "-m", "job").exits(0)
	for _, code := range []string{"1", "0"} { // the second run starts only if the first has left the letter
		script := "trap 'echo stopped; exit " + code + "' TERM; echo started; while sleep 0.05; do :; done"
		r := startIn(t, env, "recv", "--follow", "--exec", "--", "sh", "-c", script)
		r.wants(&r.out, "started")
		assert.Zero(t, r.end())
		assert.Equal(t, "started\nstopped\n", r.out.String())
		assert.NotContains(t, r.errOut.String(), "trying again")
	}
}

func TestExecPassesOnTheAccount(t *testing.T) {
	other := environment{"SOTTO_RELAY": "ws://other.test", "SOTTO_TOKEN": "other", "SOTTO_IDENTITY_KEY": "other"}
	for name, value := range other {
		t.Setenv(name, value)
	}
	home(t)
	dir, err := os.Getwd()
	require.NoError(t, err)
	cmd, _, err := parse(t, other, "recv", "--identity", "bot.key", "--relay", "ws://bots.test", "--header", "A: b", "--exec", "cat")
	require.NoError(t, err)
	o, err := parseRecv(cmd)
	require.NoError(t, err)
	want := []string{"SOTTO_IDENTITY=" + filepath.Join(dir, "bot.key"), "SOTTO_RELAY=ws://bots.test", "SOTTO_HEADER=A: b"}
	assert.Subset(t, o.Exec.Env, want)
	for name, value := range other {
		assert.NotContains(t, o.Exec.Env, name+"="+value)
	}
}
