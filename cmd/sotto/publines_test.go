package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// subscriber returns a running sub --json of the topic "log", which has printed one retained value.
func subscriber(t *testing.T, env environment) *running {
	require.Zero(t, sottoIn(t, "", env, "pub", "--retain", "log", "ready").code)
	file, _ := person(t)
	sub := startIn(t, env, "sub", "--json", "--identity", file, "log")
	sub.wants(&sub.out, "ready")
	return sub
}

func texts(t *testing.T, jsonLines string) (all []string) {
	for line := range strings.Lines(jsonLines) {
		var record struct{ Text string }
		require.NoError(t, json.Unmarshal([]byte(line), &record))
		all = append(all, record.Text)
	}
	return all
}

func TestPublishLines(t *testing.T) {
	home(t)
	env := environment{"SOTTO_RELAY": serve(t).url}
	sub := subscriber(t, env)
	in, pipe := io.Pipe()
	pub := startWith(t, in, env, "pub", "--lines", "--timeout", "1s", "log")

	fmt.Fprint(pipe, "first\r\n\r\n")
	sub.wants(&sub.out, "first")
	time.Sleep(1500 * time.Millisecond) // a quiet pipe is no timeout
	want := []string{"ready", "first"}
	for i := range 600 { // more than the relay's burst
		want = append(want, fmt.Sprint("line ", i))
	}
	fmt.Fprint(pipe, strings.Join(want[2:], "\n"))
	require.NoError(t, pipe.Close())
	code := <-pub.done
	pub.done <- code
	require.Zero(t, code, pub.errOut.String())
	require.Equal(t, "log: lines published: 601\n", pub.out.String())
	sub.wants(&sub.out, `line 599.*\n`)
	require.Equal(t, want, texts(t, sub.out.String()))
}

func TestPublishLinesFails(t *testing.T) {
	home(t)
	env := environment{"SOTTO_RELAY": serve(t).url}
	got := sottoIn(t, "short\n"+strings.Repeat("x", maxContent+1)+"\nnever\n", env, "pub", "--lines", "--json", "log")
	require.Equal(t, exitFailed, got.code)
	require.Contains(t, got.errOut, "after 1 published lines: a line is longer than 4 MiB")
	require.Regexp(t, `^{"topic":"log",.*"bytes":5}\n$`, got.out)

	got = sottoIn(t, "a\nb\n", env, "pub", "--lines", strings.Repeat("deep/", 200)+"log")
	require.Equal(t, exitFailed, got.code)
	require.Contains(t, got.errOut, "after 0 published lines")

	require.Equal(t, exitUsage, sottoIn(t, "", env, "pub", "--lines", "log", "text").code)
}

func TestPipedTextLosesItsFinalLineEnding(t *testing.T) {
	home(t)
	env := environment{"SOTTO_RELAY": serve(t).url}
	sub := subscriber(t, env)
	file, address := person(t)
	for _, text := range []string{"lf\n", "crlf\r\n", "inner\r\nend\r\n", "cr\r"} {
		require.Zero(t, sottoIn(t, text, env, "pub", "log").code)
		require.Zero(t, sottoIn(t, text, env, "send", address).code)
	}
	want := []string{"lf", "crlf", "inner\r\nend", "cr\r"}
	sub.wants(&sub.out, `"cr\\r".*\n`)
	require.Equal(t, want, texts(t, sub.out.String())[1:])
	require.Equal(t, want, texts(t, sottoIn(t, "", env, "recv", "--json", "--idle", "100ms", "--identity", file).out))
	require.Contains(t, sottoIn(t, "\r\n", env, "send", address).errOut, "the text is empty")
}
