//go:build long || medium

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// logOf opens a log of a group as a program with the member's identity does.
func logOf(m *member, group, name string) *history.Log {
	id, err := crypto.LoadIdentity(m.env["SOTTO_IDENTITY"])
	require.NoError(m.t, err)
	c, err := dial.Connect(m.t.Context(), m.env["SOTTO_RELAY"], id, nil)
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = c.Close() })
	owner, groupID, err := client.ParseGroupName(group)
	require.NoError(m.t, err)
	log, err := history.Open(m.t.Context(), c.Group(owner, groupID), name, nil)
	require.NoError(m.t, err)
	return log
}

func TestReadResumesAtEachLine(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	ann.pipes("one\ntwo\n", 0, "post team")
	chat := logOf(bob, team, "chat")
	regret, err := chat.Post(t.Context(), []byte("regret"))
	require.NoError(t, err)
	require.NoError(t, chat.Append(t.Context(), []byte("first of two"), []byte("second of two")))
	require.NoError(t, chat.Delete(t.Context(), regret.ID))
	ann.runs("post team -m last")

	job := ann.job()
	after := func(position string) []string { return postsIn(t, job.runs("read team --json --after", position).out) }
	all := []string{"one", "two", "first of two", "second of two", "(deleted)", "last"}
	assert.Equal(t, all, after(""))
	lines := job.reads("--after", "")
	for i, next := range []int{1, 2, 2, 4, 5, 6} { // within an entry, it is repeated
		assert.Equal(t, strings.Join(all[next:], ","), strings.Join(after(lines[i].Resume), ","), "after %s", all[i])
	}
	assert.Equal(t, all[1:], after(lines[0].ID+"\r\n"))
	assert.Equal(t, all[2:], after(regret.ID))

	ann.runs("read team --after", lines[1].ID)
	assert.Equal(t, all, ann.newPosts(), "the shared position has not moved")
	follow := job.start("read", "team", "--follow", "--after", lines[5].ID)
	ann.runs("post team -m live")
	follow.wants(&follow.out, `^[^\n]*: live\n$`)

	ann.runs("group create other")
	assert.Contains(t, ann.exits(cli.ExitFailed, "read other --after", lines[0].ID).errOut, "never had a message with this id")
	assert.Contains(t, ann.exits(cli.ExitFailed, "read other --after", lines[4].Resume).errOut, "another")
	ann.exits(cli.ExitUsage, "read team --after null")
	ann.exits(cli.ExitUsage, "read team --last 1 --after", lines[0].ID)
}

// A slowWriter is the input of a handler that takes a minute for each message.
type slowWriter struct{ strings.Builder }

func (w *slowWriter) Write(b []byte) (int, error) {
	time.Sleep(time.Minute)
	return w.Builder.Write(b)
}

func TestSlowHandlerIsNoTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, ann, _ *user) {
		ann.succeeds("group", "create", "team")
		ann.start("one\ntwo\n", "post", "team").exits(0)
		var out slowWriter
		var errOut syncBuffer
		con := newConsole(t, nil, &out, &errOut, environment{"SOTTO_IDENTITY": ann.identity})
		con.Dial = ann.dial
		require.Zero(t, cli.Run(t.Context(), program, con, []string{"sotto", "read", "team", "--json"}), errOut.String())
		assert.Equal(t, []string{"one", "two"}, postsIn(t, out.String()))
	})
}

func TestReadSaysThatMessagesHaveExpired(t *testing.T) {
	t.Parallel()
	home(t)
	ann := newMember(t, runRelay(t, "--limit", "log-ttl=1s").url)
	ann.runs("group create team")
	ann.runs("post team -m hello")
	for ann.runs("read team --last 5").out != "" {
		time.Sleep(100 * time.Millisecond)
	}
	for _, line := range []string{"read team --last 5", "read team"} {
		assert.Contains(t, ann.runs(line).errOut, "any earlier messages in team have expired or were lost; the relay keeps them for 1s", line)
	}

	bob := newMember(t, runRelay(t, "--limit", "log-ttl=100y").url)
	bob.runs("group create crew")
	assert.Empty(t, bob.runs("read crew --last 5").errOut)
}
