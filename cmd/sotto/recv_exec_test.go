//go:build (long || medium) && unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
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

func TestExecSkipsOnlyTheSenderThatFails(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state")
		config := &client.Config{Identity: testenv.Identity(t), Dial: ann.dial, Logger: slog.New(slog.DiscardHandler)}
		stranger, err := client.New(t.Context(), config)
		require.NoError(t, err)
		defer stranger.Close()
		to, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		var want []string
		for i := range 300 { // more than the relay's window
			want = append(want, fmt.Sprint("bad", i))
			_, err = stranger.Send(t.Context(), to, client.Text(want[i]))
			require.NoError(t, err)
		}

		for _, text := range []string{"a", "b"} {
			ann.succeeds("send", bob.address, "-m", text)
			got := bob.fails(recvFailingOn(`*'"bad0"'*`)...)
			assert.Equal(t, "bad01 "+text+"1 ", attemptsIn(got.out))
			assert.Contains(t, got.errOut, "senders whose messages are left because the program has failed: 1")
		}
		assert.Equal(t, want, regexp.MustCompile(`\bbad\d{1,3}\b`).FindAllString(bob.succeeds("recv").out, -1))
	})
}

func TestExecRunsOnlyOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		isRefused := func(env environment, flags ...string) {
			t.Helper()
			dial := func(context.Context) (transport.Conn, error) {
				t.Error("the second run has connected")
				return nil, io.EOF
			}
			second := startDialing(t.Context(), t, dial, nil, env, append([]string{"recv", "--exec", "cat"}, flags...)...)
			assert.Contains(t, second.exits(cli.ExitFailed).errOut, "is already running")
		}
		byFile := environment{"SOTTO_IDENTITY": bob.identity}
		byKey := environment{"SOTTO_IDENTITY_KEY": bob.recoveryKey()}

		first := bob.start("", "recv", "--idle=1m", "--exec", "cat")
		time.Sleep(time.Second)
		isRefused(byFile)
		isRefused(byFile, "--relay", "WS://127.0.0.1:8080/")
		isRefused(byKey)
		ann.succeeds("recv", "--exec", "cat")
		elsewhere := newUser(t, ann.relay)
		elsewhere.identity = bob.identity
		elsewhere.status.Store(http.StatusForbidden)
		assert.Contains(t, elsewhere.fails("recv", "--relay", "ws://127.0.0.1:8081", "--exec", "cat").errOut, "403")

		for range 2 { // --follow takes over from a single run, and from another --follow
			following := bob.start("", "recv", "--follow", "--exec", "cat")
			first.exits(cli.ExitFailed)
			time.Sleep(time.Second)
			isRefused(byFile)
			first = following
		}
		assert.Zero(t, first.end())
		bob.succeeds("recv", "--exec", "cat")
		assert.NoDirExists(t, bob.identity+account.StateSuffix)
	})
}

func TestExecRunsWithoutALock(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", "a")
		key := bob.succeeds("device", "recovery-key").out
		env := environment{"SOTTO_IDENTITY_KEY": key, "SOTTO_RELAY_KEY": bob.relayKey.String()}
		setHome(t, func() (string, error) { return os.DevNull, nil })
		got := startDialing(t.Context(), t, bob.dial, nil, env, "recv", "--exec", "cat").exits(0)
		assert.Equal(t, "a1 ", attemptsIn(got.out))
	})
}

func TestExecWarnsOfCredentialsAfterTheProgram(t *testing.T) {
	t.Parallel()
	home(t)
	for line, flag := range map[string]string{
		"--exec cat --header Authorization:secret":       "--header",
		"--exec cat - --follow -token=secret":            "--token",
		"--token secret --exec cat --token secret":       "--token",
		"--exec cat --token secret -- more":              "--token",
		"--dir cat --token secret --exec cat":            "",
		"--exec --header A:secret cat --follow":          "",
		"--token secret --exec -- cat --token secret":    "",
		"--token secret --exec cat -- --header A:secret": "",
		"--token secret --exec cat -1 --token secret":    "",
	} {
		var stderr strings.Builder
		con := newConsole(t, nil, io.Discard, &stderr, nil)
		cmd, err := cli.Parse(t.Context(), program, con, strings.Fields("sotto recv "+line))
		require.NoError(t, err, line)
		o, err := parseRecv(cmd)
		require.NoError(t, err, line)
		assert.NotEmpty(t, o.Secrets(), line)
		if flag == "" {
			assert.Empty(t, stderr.String(), line)
			continue
		}
		assert.Regexp(t, "^sotto: warning: "+flag+" .* put -- before the program.*\n$", stderr.String(), line)
		assert.NotContains(t, stderr.String(), "secret", line)
	}
}

// This test is not parallel, because a script cannot be run while another test's new process has it open for writing.
func TestExecSaysWhyAScriptCannotStart(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("send", bob.address, "-m", "a")
		for script, want := range map[string]string{
			"#!/bin/sh\r\ntrue\r\n":         "Windows line endings (CRLF)",
			"#!/usr/bin/env sh\r\ntrue\r\n": "Windows line endings (CRLF)",
			"\uFEFF#!/bin/sh\ntrue\n":       "byte order mark",
			"#!/no/such/shell\ntrue\n":      `check the interpreter in its first line, "#!/no/such/shell"`,
			"true\n":                        "must begin with #!",
			"#!/bin/sh\nexit 127\n":         "(exit status 127)",
		} {
			path := fileWith(t, script)
			require.NoError(t, os.Chmod(path, 0o700))
			assert.Contains(t, bob.fails("recv", "--exec", path).errOut, want)
		}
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
	cmd, _, err := parse(t, other, "recv", "--identity", "bot.key", "--relay", "ws://bots.test", "--header", "A: b",
		"--cleartext-token", "--exec", "cat")
	require.NoError(t, err)
	o, err := parseRecv(cmd)
	require.NoError(t, err)
	want := []string{"SOTTO_IDENTITY=" + filepath.Join(dir, "bot.key"), "SOTTO_RELAY=ws://bots.test", "SOTTO_HEADER=A: b"}
	assert.Subset(t, o.Exec.Env, want)
	assert.Contains(t, o.Exec.Env, "SOTTO_CLEARTEXT_TOKEN=true")
	for name, value := range other {
		assert.NotContains(t, o.Exec.Env, name+"="+value)
	}
}
