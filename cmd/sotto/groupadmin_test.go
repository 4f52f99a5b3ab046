//go:build long || medium

package main

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// chat connects to a group as a program of the member's own.
func (m *member) chat(group string) (*client.Client, *history.Log) {
	id, err := crypto.LoadIdentity(m.env["SOTTO_IDENTITY"])
	require.NoError(m.t, err)
	config, err := dial.Config(m.env["SOTTO_RELAY"], id, nil)
	require.NoError(m.t, err)
	config.Secondary, config.Logger = true, slog.New(slog.DiscardHandler)
	c, err := client.New(m.t.Context(), config)
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = c.Close() })
	owner, groupID, err := client.ParseGroupName(group)
	require.NoError(m.t, err)
	log, err := history.Open(m.t.Context(), c.Group(owner, groupID), "chat", nil)
	require.NoError(m.t, err)
	return c, log
}

// postFile posts a file, and returns the post's ID, its item, and a function that reports whether the relay has the file.
func (m *member) postFile(group string) (id string, item []byte, isStored func() bool) {
	id = m.runs("post --json", group, fileWith(m.t, "secret")).field(m.t, "id")
	c, log := m.chat(group)
	page, err := log.Latest(m.t.Context(), 1)
	require.NoError(m.t, err)
	item = page.Entries[0].Items[0]
	var post struct{ File struct{ Ref files.Ref } }
	require.NoError(m.t, json.Unmarshal(item, &post))
	return id, item, func() bool {
		f, err := files.Open(m.t.Context(), c, post.File.Ref)
		if err != nil {
			require.ErrorIs(m.t, err, files.ErrNotFound)
			return false
		}
		return f.Close() == nil
	}
}

// follow runs the command that some advice ends with.
func (m *member) follow(advice, pattern string) result {
	m.t.Helper()
	command := regexp.MustCompile(`sotto (` + pattern + `)`).FindStringSubmatch(advice)
	require.NotNil(m.t, command, advice)
	return m.runs(strings.Replace(command[1], "GROUP", "team", 1))
}

func TestDeletePost(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	anns := ann.runs("post team -m kept --json").field(t, "id")
	bob.runs("post team -m regret")
	listed := bob.runs("group posts team --last 1").out
	assert.Regexp(t, `^\S{40} [-\d]+ [:\d]+ [0-9a-f]{8} "Bob": regret\n$`, listed)
	id := listed[:40]
	assert.Contains(t, bob.exits(cli.ExitFailed, "group delete team", id, anns).errOut, "only its author")
	assert.Equal(t, id+": deleted\n", bob.runs("group delete team", id).out)
	assert.Equal(t, []string{"kept", "(deleted)"}, postsIn(t, ann.runs("read team --json").out))
	bob.runs("group delete team", id) // as after an interruption
	bob.follow(bob.exits(cli.ExitFailed, "group delete team", strings.Repeat("A", 40)).errOut, `group posts \S+`)
	bob.exits(cli.ExitUsage, "group delete team 7")
}

func TestDeleteErasesTheFile(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	for _, deleter := range []*member{bob.otherMachine(), bob.job(), ann} {
		id, _, isStored := bob.postFile(team)
		require.True(t, isStored())
		assert.Equal(t, id+": deleted, files erased: 1\n", deleter.runs("group delete team", id).out)
		assert.False(t, isStored())
	}

	early, _, earlyIsStored := ann.postFile(team)
	ann.runs("group promote team", bob.address)
	late, _, lateIsStored := ann.postFile(team)
	assert.Contains(t, bob.exits(cli.ExitIncomplete, "group delete team", early, late).errOut, "admins when it was posted")
	assert.True(t, earlyIsStored())
	assert.False(t, lateIsStored())
	assert.Empty(t, ann.runs("group posts team").out)
}

func TestDeletingACopyErasesNothing(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	_, item, isStored := ann.postFile(team)
	_, log := bob.chat(team)
	asBefore := regexp.MustCompile(`,"erase":"[^"]*"`).ReplaceAll(item, nil)
	for _, deleter := range []*member{bob, ann} {
		for _, item := range [][]byte{item, asBefore} {
			post, err := log.Post(t.Context(), item)
			require.NoError(t, err)
			require.NoError(t, post.Wait(t.Context()))
			assert.Contains(t, deleter.exits(cli.ExitIncomplete, "group delete team", post.ID).errOut, "stays at its relay")
		}
	}
	assert.True(t, isStored())
}

func TestOperatorErases(t *testing.T) {
	needsUnix(t, "admin socket")
	t.Parallel()
	home(t)
	socket := filepath.Join(t.TempDir(), "admin")
	ann := newMember(t, runRelay(t, "--admin", socket).url)
	team := ann.runs("group create team --json").field(t, "group")
	_, item, isStored := ann.postFile(team)
	_, log := ann.chat(team)
	post, err := log.Post(t.Context(), regexp.MustCompile(`,"erase":"[^"]*"`).ReplaceAll(item, nil)) // as earlier releases do
	require.NoError(t, err)
	require.NoError(t, post.Wait(t.Context()))
	advice := ann.exits(cli.ExitIncomplete, "group delete team", post.ID).errOut
	ann.env["SOTTO_ADMIN"] = socket
	ann.follow(advice, `admin files erase \S+`)
	assert.False(t, isStored())
}

func TestAdmins(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	assert.Equal(t, bob.address[:8]+": admin\n", ann.runs("group promote team", bob.address[:8]).out)
	bob.runs("group invite team")
	assert.Contains(t, bob.exits(cli.ExitFailed, "group demote team", bob.address).errOut, "only the group's owner")
	assert.Equal(t, bob.address[:8]+": member\n", ann.runs("group demote team", bob.address).out)
	bob.exits(cli.ExitFailed, "group invite team")
	ann.exits(cli.ExitFailed, "group promote team", ann.address)
}

func TestRenameGroup(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	laptop := ann.otherMachine()
	laptop.runs("group list")
	assert.Contains(t, bob.exits(cli.ExitFailed, "group rename team mine").errOut, "only the group's owner")
	assert.Equal(t, "team (\"crew\"): renamed\n", ann.runs("group rename team crew").out)
	for range 2 {
		laptop.runs("post team -m unaware")
		bob.runs("read team")
		assert.Equal(t, "team (\"crew\"): member\n", bob.runs("group list").out)
	}
	bob.job().runs("post team -m still")
}

func TestGroupWarnings(t *testing.T) {
	t.Parallel()
	home(t)
	ann := newMember(t, runRelay(t, "--demo", "--data", t.TempDir()).url)
	assert.NotContains(t, ann.runs("group create team").errOut, "forgets")
	assert.NotContains(t, ann.runs("group invite team").errOut, "browser")
	for _, relay := range []*running{runRelay(t), runRelay(t, "--demo", "--listen", "tcp://127.0.0.1:0")} {
		bob := newMember(t, relay.url)
		bob.runs("group create team")
		assert.Contains(t, bob.runs("group invite team").errOut, "works only with sotto group join")
		assert.NotContains(t, bob.runs("group invite team --page https://chat.example/").errOut, "browser")
	}
}

func TestGroupAdviceIsForUsers(t *testing.T) {
	t.Parallel()
	home(t)
	failure := newMember(t, runRelay(t, "--no-logs").url).exits(cli.ExitFailed, "group create team").errOut
	assert.Contains(t, failure, `turned off by --no-logs"`)

	relay := runRelay(t)
	ann := newMember(t, relay.url)
	ann.runs("group create team")
	ann.runs("post team", fileWith(t, "report"))
	assert.Contains(t, ann.exits(cli.ExitFailed, "read team --dir", fileWith(t, "")).errOut, "choose another --dir")
	assert.Contains(t, ann.runs("read team").out, "--last with --dir saves it")
	relay.end()
	delete(ann.env, "SOTTO_RELAY")
	assert.Contains(t, ann.exits(cli.ExitFailed, "post team -m lost --timeout 100ms").errOut, "sotto doctor "+relay.url)
	ann.follow(ann.exits(cli.ExitFailed, "group leave team").errOut, `group leave team --forget`)
}
