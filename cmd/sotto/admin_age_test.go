//go:build (long || medium) && unix

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/files"
)

func TestAdminErasesByAge(t *testing.T) {
	t.Parallel()
	t.Run("disk", func(t *testing.T) {
		t.Parallel()
		o := newOperator(t)
		testErasingByAge(t, o, runRelay(t, "--admin", o.socket, "--data", t.TempDir()).url, true)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		s, o := newTestSchema(t), newOperator(t)
		identity, _ := person(t)
		s.serve(identity, "--admin", o.socket)
		testErasingByAge(t, o, s.serve(identity).url, false) // files would need a bucket
	})
}

func testErasingByAge(t *testing.T, o operator, url string, hasFiles bool) {
	ann, _ := person(t)
	_, bob := person(t)
	sent := sotto(t, "send", "--identity", ann, "--relay", url, "-m", "hello", bob)
	require.Zero(t, sent.code, sent.errOut)
	member := connectFrames(t, url, testenv.Identity(t))
	require.Zero(t, member.append(member.hostGroup(1), 100))
	commands := [][]string{{"inbox", "purge"}, {"logs", "erase"}, {"records", "erase"}}
	if hasFiles {
		_, err := files.Put(t.Context(), fileClient(t, url), strings.NewReader("photo"), nil)
		require.NoError(t, err)
		commands = append(commands, []string{"files", "erase"})
	}

	for _, command := range commands {
		with := func(args ...string) []string { return append(command[:2:2], args...) }
		for _, args := range [][]string{
			{"all", "--dry-run"}, {"brep:" + bob, "--before", "0"}, {"all", "--before", ""}, {"all", "--before", "2999-01-01"},
		} {
			assert.Equal(t, cli.ExitUsage, o.run(with(args...)...).code, "%v", with(args...))
		}
		assert.Regexp(t, "^0 .* deleted, with 0 bytes\n$", o.output(with("all", "--before", "2y")...))
		if command[0] == "records" { // no record can be a week old
			continue
		}
		predicted := o.output(with("all", "--before", "0", "--dry-run")...)
		assert.Regexp(t, `^1 \w+ would be deleted, with [1-9]\d+ bytes\n$`, predicted)
		assert.EqualValues(t, 1, o.object(with("all", "--before", "0")...)["deleted"], command)
		assert.EqualValues(t, 0, o.object(with("all", "--before", "0", "--dry-run")...)["would_delete"], command)
	}
	assert.Equal(t, cli.ExitUsage, o.run("records", "erase", "all", "--before", "1y", "--since", "2y").code)
}
