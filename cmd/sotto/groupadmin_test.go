package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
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
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/relaytest"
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

func TestMoveGroup(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	laptop := ann.otherMachine()
	laptop.runs("post team -m before")
	phone, job := bob.otherMachine(), bob.job()
	live := phone.start("read", "team", "--follow")
	live.wants(&live.out, "before")
	former, url := ann.env["SOTTO_RELAY"], runRelay(t).url
	assert.Contains(t, bob.exits(cli.ExitFailed, "group move team", url).errOut, "its owner must")
	assert.Equal(t, "team: moved\n", ann.runs("group move team --token not-for-the-former-relay", url).out)

	ann.runs("post team -m after")
	assert.Contains(t, laptop.pipes("laptop\n", 0, "post team").errOut, "has moved to "+url)
	assert.Empty(t, laptop.runs("post team -m again").errOut, "the new relay is remembered")
	job.runs("post team -m job")
	assert.Contains(t, job.exits(cli.ExitFailed, "post team -m lost --relay", former).errOut, "--relay "+url)
	want := []string{"before", "This group has moved to the relay " + url, "(gap)", "after", "laptop", "again", "job"}
	assert.Equal(t, want, bob.newPosts())
	assert.Equal(t, url, bob.runs("group list --json").field(t, "relay"))
	live.wants(&live.out, ": job\n")

	ann.runs("group move team", former)
	laptop.runs("post team -m back")
	job.runs("post team -m home")
	assert.Equal(t, []string{"back", "home"}, postsIn(t, ann.runs("read team --last 2 --json").out))
}

func TestMoveLosesNoAlert(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	in, w := io.Pipe()
	defer w.Close()
	tail := startWith(t, in, bob.job().env, "post", "team", "--json")
	fmt.Fprint(w, "handled\nunread\n")
	tail.wants(&tail.out, `(?s)stored.*stored`)
	position := bob.reads("--after", "")[0].Resume
	junk := logOf(bob, team, "forward")

	url := runRelay(t).url
	ann.runs("group move team", url)
	require.NoError(t, junk.Append(t.Context(), []byte("in front of the forward")))
	tail.wants(&tail.errOut, "has moved")
	fmt.Fprint(w, "later\n")
	w.Close()
	tail.exits(0)
	bob.runs("post team -m reply")

	want := []string{"handled", "unread", "This group has moved to the relay " + url, "(gap)", "later", "reply"}
	for _, bot := range []*member{bob, bob.job()} {
		assert.Equal(t, want[1:], postsIn(t, bot.runs("read team --json --after", position).out))
		assert.Empty(t, bot.reads("--after", bot.reads("--last", "1")[0].Resume))
	}
	assert.Equal(t, want, ann.newPosts(), "the owner's own")
	assert.Empty(t, ann.newPosts())
}

func TestFormerRelayShowsARemovedMemberAsSuch(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	atFormer := logOf(bob, team, "chat")
	ann.runs("group move team", runRelay(t).url)
	ann.runs("group remove team", bob.address)
	require.NoError(t, atFormer.Append(t.Context(), []byte("still here")))
	assert.Contains(t, ann.runs("read team").out, "[former member]: still here")
}

func TestPostFindsAForwardOnASlowLink(t *testing.T) {
	simulate(t, func(t *testing.T, ann, _ *user) {
		group := ann.succeeds("group", "create", "team", "--json").field(t, "group")
		id, err := crypto.LoadIdentity(ann.identity)
		require.NoError(t, err)
		c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: ann.dial, Relay: &ann.relayKey})
		require.NoError(t, err)
		owner, groupID, err := client.ParseGroupName(group)
		require.NoError(t, err)
		log, err := history.Open(t.Context(), c.Group(owner, groupID), "forward", nil)
		require.NoError(t, err)
		item := `{"version":1,"relay":"wss://new.example","relay_key":"` + ann.address + `"}`
		require.NoError(t, errors.Join(log.Append(t.Context(), []byte(item)), c.Close()))

		slow := relaytest.Faults{Delay: 1500 * time.Millisecond}
		ann.net.Set(slow, slow)
		assert.Contains(t, ann.fails("post", "team", "-m", "lost", "--relay", account.DefaultRelay).errOut, "has moved to")
	})
}

func TestMoveBackBesideAListener(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	bob.start("recv", "--follow")
	ann.runs("group move team", runRelay(t).url)
	bob.runs("read team")
	ann.runs("group move team", ann.env["SOTTO_RELAY"])
	ann.runs("send -m ping --until read", bob.address) // by now the listener knows of the move
	bob.runs("post team -m back")
	assert.Equal(t, "back", ann.reads("--last", "1")[0].Text)
}

func TestOnlyTheOwnerForwardsAGroup(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	elsewhere := runRelay(t)
	item := `{"version":1,"relay":"` + elsewhere.url + `","relay_key":"` + elsewhere.key + `"}`
	require.NoError(t, logOf(bob, team, "forward").Append(t.Context(), []byte(item)))
	assert.Empty(t, ann.runs("post team -m here").errOut)
	require.NoError(t, logOf(ann, team, "forward").Append(t.Context(), []byte(item)))
	assert.Contains(t, bob.exits(cli.ExitFailed, "post team -m there").errOut, "has moved to "+elsewhere.url)
}

func TestMoveGroupToARelayWithANewKey(t *testing.T) {
	t.Parallel()
	config := home(t)
	relay := runRelay(t)
	ann, bob := newMember(t, relay.url), newMember(t, relay.url)
	created := ann.runs("group create team --json")
	assert.Contains(t, created.errOut, "forgets the group")
	ann.runs("group invite team", bob.address)
	bob.runs("group join", created.field(t, "group"))
	delete(bob.env, "SOTTO_RELAY")
	relay.end()
	assert.Contains(t, ann.exits(cli.ExitFailed, "group members team").errOut, "sotto group move team URL")

	ready := filepath.Join(t.TempDir(), "ready")
	start(t, "serve", "--listen", relay.url, "--ready", ready)
	awaitReady(t, ready)
	assert.Contains(t, ann.exits(cli.ExitFailed, "post team -m lost").errOut, "delete each line")
	require.NoError(t, os.Remove(filepath.Join(config, "known_relays")))
	ann.follow(ann.exits(cli.ExitFailed, "post team -m lost").errOut, `group move team \S+`)
	bob.follow(bob.exits(cli.ExitFailed, "post team -m lost").errOut, `group move GROUP \S+`)
	bob.runs("post team -m found")
	assert.Contains(t, ann.runs("read team").out, "found")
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
