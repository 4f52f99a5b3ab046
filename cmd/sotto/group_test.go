//go:build long || medium

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport"
)

// A member runs commands with an identity of its own.
type member struct {
	t       *testing.T
	env     environment
	address string
}

// newMember returns a user of the relay at url, or of none if that is empty.
func newMember(t *testing.T, url string) *member {
	file, address := person(t)
	m := &member{t, environment{"SOTTO_IDENTITY": file, "SOTTO_IDLE": "50ms"}, address}
	if url != "" {
		m.env["SOTTO_RELAY"] = url
	}
	return m
}

func (m *member) start(args ...string) *running { return startIn(m.t, m.env, args...) }

func (m *member) exits(code int, line string, args ...string) result {
	m.t.Helper()
	return m.start(append(strings.Fields(line), args...)...).exits(code)
}

func (m *member) runs(line string, args ...string) result {
	m.t.Helper()
	return m.exits(0, line, args...)
}

func (m *member) link(flags string) string {
	return strings.TrimSpace(m.runs("group invite team " + flags).out)
}

// postsIn returns the texts in the output of read --json, and the types of its other lines.
func postsIn(t *testing.T, out string) (all []string) {
	for text := range strings.Lines(out) {
		var l struct{ Type, Text string }
		require.NoError(t, json.Unmarshal([]byte(text), &l))
		if l.Type != "text" {
			l.Text = "(" + l.Type + ")"
		}
		all = append(all, l.Text)
	}
	return all
}

func TestGroupByLink(t *testing.T) {
	t.Parallel()
	home(t)
	url := runRelay(t).url
	ann, bob := newMember(t, url), newMember(t, url)
	ann.runs("group create team --as Ann")
	link := ann.link("")
	assert.Regexp(t, `^http://127.0.0.1:\d+/demo/#join=[\w-]+$`, link)
	bob.runs("send -m private", ann.address)

	// The newcomer is a program, as the demo is, and asks while no command runs.
	c, err := dial.Connect(t.Context(), url, testenv.Identity(t), nil)
	require.NoError(t, err)
	defer c.Close()
	parsed, err := client.ParseLink(link)
	require.NoError(t, err)
	request, err := c.JoinGroup(t.Context(), parsed, "Cy\x1b[2J")
	require.NoError(t, err)
	got := sottoIn(t, "\uFEFFone\r\n\ntwo\n", ann.env, "post", "team")
	admitted := fmt.Sprintf("sotto: admitted %.8v \"Cy 2J\" [name simplified] to team\n", c.Key())
	assert.Equal(t, result{0, "team: messages stored: 2\n", admitted}, got)
	assert.Contains(t, ann.runs("recv").out, ": private\n", "other mail is left alone")

	g, err := request.Wait(t.Context())
	require.NoError(t, err)
	log, err := history.Open(t.Context(), g, "chat", nil)
	require.NoError(t, err)
	page, err := log.Latest(t.Context(), 1)
	require.NoError(t, err)
	assert.JSONEq(t, `{"name":"Ann","title":"team","text":"two"}`, string(page.Entries[0].Items[0]))
	ann.runs("read team --last 1")
	assert.Equal(t, []string{"one", "two"}, postsIn(t, ann.runs("read team --json").out), "a first --last marks nothing as read")
	assert.Contains(t, ann.runs("group members team").out, `"Cy 2J" [name simplified]: member`)

	regret, err := log.Post(t.Context(), []byte("regret"))
	require.NoError(t, err)
	require.NoError(t, regret.Wait(t.Context()))
	require.NoError(t, log.Delete(t.Context(), regret.ID))
	require.NoError(t, log.Append(t.Context(), []byte("plain"), []byte(`{"name":"Ann\": x","text":"a\u001b[2J\n\n \r\n\ngap"}`), []byte(`{"name":"Cy"}`)))
	assert.Regexp(t, `^[-\d]+ [:\d]+ [0-9a-f]{8} "Ann x" \[name simplified\]: a\\x1b\[2J\n    \n    gap\n$`, ann.runs("read team --last 1").out)
	assert.Equal(t, []string{"(deleted)", "plain", "a\x1b[2J\n\n \r\n\ngap"}, postsIn(t, ann.runs("read team --json").out), "--last leaves the position")
	assert.Empty(t, ann.runs("read team").out)

	assert.Contains(t, bob.exits(cli.ExitUsage, "group join", link[:len(link)-9]).errOut, "incomplete or damaged")
	assert.NotContains(t, bob.exits(cli.ExitUsage, "group", link).errOut, link[len(link)-150:])
}

func TestLinkToAPrivateRelay(t *testing.T) {
	t.Parallel()
	home(t)
	tokens := filepath.Join(t.TempDir(), "tokens")
	require.NoError(t, os.WriteFile(tokens, []byte(sponsorToken), 0o600))
	ann, bob := newMember(t, runRelay(t, "--tokens", tokens).url), newMember(t, "")
	ann.env["SOTTO_TOKEN"] = sponsorToken
	ann.runs("group create team")
	invited := ann.runs("group invite team")
	assert.Contains(t, invited.errOut, "the link has no token")
	assert.Regexp(t, `--token, or in SOTTO_TOKEN together with SOTTO_RELAY=ws://\S+\n$`, bob.exits(cli.ExitFailed, "group join", invited.out).errOut)

	other := startGuarded(t, relay.Policy{})
	ann.runs("group create elsewhere --relay", other.ws)
	other.requests()
	assert.Contains(t, ann.exits(cli.ExitFailed, "group list --token", sponsorToken).errOut, "add --relay")
	assert.Empty(t, other.requests())
}

func TestPostWaitsOutAnOutage(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	data := t.TempDir()
	relay := runRelay(t, "--data", data)
	ann := newMember(t, relay.url)
	ann.runs("group create team")
	var posts []*running
	var inputs []io.WriteCloser
	for range 2 {
		in, w := io.Pipe()
		defer w.Close()
		p := startWith(t, in, ann.env, "post", "team", "--json", "--timeout", "2s")
		fmt.Fprintln(w, "before")
		p.wants(&p.out, "stored")
		posts, inputs = append(posts, p), append(inputs, w)
	}
	relay.end()
	for i, p := range posts {
		p.wants(&p.errOut, "retrying")
		fmt.Fprint(inputs[i], strings.Repeat("during\n", 100))
	}
	inputs[1].Close()
	posts[1].exits(cli.ExitFailed) // by now the other has waited for longer than --timeout
	start(t, "serve", "--listen", relay.url, "--data", data)
	posts[0].wants(&posts[0].out, `^(.*\n){101}$`)
	inputs[0].Close()
	posts[0].exits(0)
}

func TestGroupBesideRecv(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	url := runRelay(t).url
	ann, bob, cy := newMember(t, url), newMember(t, ""), newMember(t, url)
	recv := ann.start("recv", "--follow") // before there is a state directory
	cy.runs("send -m first --until read", ann.address)
	ann.runs("group create team")
	assert.Equal(t, "team: member\n", bob.runs("group join --wait --as Bob", ann.link("")).out, "at the link's relay")
	assert.Equal(t, "team: member\n", bob.runs("group list").out)
	recv.wants(&recv.errOut, `admitted [0-9a-f]{8} "Bob" to team`)
	assert.Zero(t, recv.end())
	assert.NotContains(t, recv.errOut.String(), "earlier message")

	follow := ann.start("read", "team", "--follow", "--json")
	bob.runs("post team -m hello")
	follow.wants(&follow.out, `"name":"Bob".*"text":"hello"`)
	cy.runs("group join --wait", ann.link(""))
	follow.wants(&follow.errOut, `admitted `+cy.address[:8])

	recv = ann.start("recv", "--follow")
	cy.runs("send -m second --until read", ann.address)
	var posts []*running
	for i := range 3 {
		posts = append(posts, startWith(t, strings.NewReader(strings.Repeat(fmt.Sprintln(i), 10)), ann.env, "post", "team"))
	}
	for _, p := range posts {
		p.exits(0)
	}
	follow.wants(&follow.out, `^(.*\n){31}$`)
	cy.runs("send -m third --until read", ann.address)
	assert.Zero(t, recv.end(), recv.errOut.String())
	assert.Zero(t, follow.end(), follow.errOut.String())
	assert.NotContains(t, postsIn(t, follow.out.String()), "(gap)")
	assert.Empty(t, ann.runs("read team").out)

	// A recv on another machine holds no lock here.
	id, err := crypto.LoadIdentity(ann.env["SOTTO_IDENTITY"])
	require.NoError(t, err)
	far, err := dial.Connect(t.Context(), url, id, nil)
	require.NoError(t, err)
	defer far.Close()
	ann.runs("group list")
	_, err = account.RelayLimits(t.Context(), far)
	assert.NoError(t, err)
}

func TestGroupMembership(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	url := runRelay(t, "--data", t.TempDir()).url
	ann, bob, cy := newMember(t, url), newMember(t, url), newMember(t, url)
	ann.runs("group create team")
	assert.Contains(t, ann.exits(cli.ExitFailed, "group create TEAM").errOut, "already")
	link := ann.link("--approval --uses 2")
	joining := cy.start("group", "join", "--wait", link)
	assert.Equal(t, "team: waiting\n", bob.runs("group join --as Bob", link).out)
	assert.Contains(t, bob.exits(cli.ExitFailed, "post team -m early").errOut, "no answer yet")
	require.Eventually(t, func() bool { return strings.Count(ann.runs("group members team").out, ": waiting") == 2 }, wait, tick)
	ann.runs("group decline team", cy.address)
	assert.Contains(t, joining.exits(cli.ExitFailed).errOut, "declined")
	assert.Contains(t, cy.runs("group list").out, "team: refused: ")
	cy.runs("group leave team")
	ann.runs("group approve team", bob.address[:8])
	assert.Equal(t, result{0, "team: member\n", ""}, bob.runs("group list"))

	file, data := large(t, 300_000)
	dir := t.TempDir()
	bob.runs("post team", file)
	assert.Contains(t, ann.exits(cli.ExitIncomplete, "read team --max-file 1K --dir", dir).out, "not saved")
	ann.runs("read team --last 1 --dir", dir)
	saved, err := os.ReadFile(filepath.Join(dir, filepath.Base(file)))
	require.NoError(t, err)
	assert.Equal(t, data, saved)
	bob.runs("post team -m good")

	// A stranger's invitation needs consent, and a contact's cannot take over a name.
	ann.runs("group invite team", cy.address)
	assert.Regexp(t, `^[^\n]* invites you to a group; to accept[^\n]*\n[^\n]*to refuse[^\n]*\n$`, cy.runs("recv").errOut)
	_, command, _ := strings.Cut(cy.runs("group list").errOut, "to accept, run sotto ")
	command, _, _ = strings.Cut(command, "\n")
	assert.Equal(t, "team: member\n", cy.runs(command).out)
	cy.runs("group leave team")
	assert.Contains(t, ann.runs("group links team").out, ": open, 1 of 2 uses taken", "leaving ends no link")
	cy.runs("group create team")
	ann.runs("contact add cy", cy.address)
	cy.runs("group invite team", ann.address)
	assert.Equal(t, "team: owner\nteam-2 (\"team\"): member\n", ann.runs("group list").out)

	assert.Contains(t, bob.exits(cli.ExitFailed, "group invite team").errOut, "only the group's owner and admins")
	assert.Contains(t, ann.exits(cli.ExitFailed, "group leave team").errOut, "last member")
	follow := bob.start("read", "team", "--follow")
	follow.wants(&follow.out, "good")
	ann.runs("group remove team", bob.address)
	assert.Contains(t, follow.exits(cli.ExitFailed).errOut, "no longer a member")
	assert.Equal(t, "team: removed\n", bob.runs("group list").out)
	assert.Contains(t, ann.runs("group links team").out, ": ended")
	assert.Contains(t, ann.runs("group revoke team", ann.link("")).out, ": ended")
	assert.Equal(t, ann.address[:8]+": owner\n", ann.runs("group members team").out)
}

func TestGroupRefusal(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	url := runRelay(t).url
	ann, bob := newMember(t, url), newMember(t, url)
	ann.runs("group create team")
	ann.runs("group invite team", bob.address)
	_, command, found := strings.Cut(bob.runs("group list").errOut, "to refuse, run sotto ")
	require.True(t, found)
	command, _, _ = strings.Cut(command, "\n")
	assert.Contains(t, bob.runs(command).out, ": declined")
	assert.NotContains(t, bob.runs("group list").errOut, "invites you")
	assert.Equal(t, ann.address[:8]+": owner\n", ann.runs("group members team").out)
	assert.Contains(t, bob.exits(cli.ExitFailed, "group leave", ann.address+"/"+strings.Repeat("0", 32)).errOut, "no such group")
}

// withoutLastingCards keeps a client from looking up lasting cards.
type withoutLastingCards struct{ transport.Conn }

func (c withoutLastingCards) Write(kind transport.Kind, messages [][]byte) (int, error) {
	for i, b := range messages {
		messages[i] = bytes.Replace(b, []byte("get_lasting_cards"), []byte("get_unknown_cards"), 1)
	}
	return c.Conn.Write(kind, messages)
}

// ownerWithoutKey returns the owner of a group whose key an admin has sealed to a card on the owner's other machine.
func ownerWithoutKey(t *testing.T, url string) (ann, bob *member, group string) {
	ann, bob = newMember(t, url), newMember(t, url)
	connect := func(m *member, store inbox.State) *client.Client {
		id, err := crypto.LoadIdentity(m.env["SOTTO_IDENTITY"])
		require.NoError(t, err)
		config, err := dial.Config(url, id, nil)
		require.NoError(t, err)
		plain := config.Dial
		config.Store, config.Dial = store, func(ctx context.Context) (transport.Conn, error) {
			conn, err := plain(ctx)
			return withoutLastingCards{conn}, err
		}
		c, err := client.New(t.Context(), config)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	admin, owner := connect(bob, nil), connect(ann, inbox.NewMemoryState(nil))
	g, err := owner.NewGroup(t.Context())
	require.NoError(t, err)
	require.NoError(t, errors.Join(g.Add(t.Context(), admin.Key()), g.SetAdmins(t.Context(), admin.Key()), owner.Close()))
	admins := admin.Group(g.Owner(), g.ID())
	require.NoError(t, admins.Remove(t.Context(), testenv.Identity(t).Public()))
	log, err := history.Open(t.Context(), admins, "chat", nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(log.Append(t.Context(), []byte(`{"name":"Bob","title":"team"}`)), admin.SyncGroups(t.Context()), admin.Close()))
	return ann, bob, g.String()
}

func TestGroupRemoveWithoutKey(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	ann, bob, team := ownerWithoutKey(t, runRelay(t).url)
	assert.Regexp(t, team+": waiting: the group's key has not arrived.* another member is online", ann.runs("group list").out)
	assert.Contains(t, ann.runs("group members", team).out, bob.address[:8]+": admin")
	assert.Contains(t, ann.exits(cli.ExitFailed, "post -m hi", team).errOut, "key has not arrived")
	assert.Contains(t, ann.exits(cli.ExitFailed, "group remove", team, bob.address).errOut, "add --accept-loss")
	assert.Contains(t, ann.runs("group remove --accept-loss", team, bob.address).out, ": removed")
	assert.NotContains(t, ann.runs("group list").errOut, "claims to be")
}

func TestGroupListGetsKeyFromMember(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	ann, bob, team := ownerWithoutKey(t, runRelay(t).url)
	listing := ann.start("group", "list")
	bob.start("read", team, "--follow") // so that the key comes late
	assert.Equal(t, "team: owner\n", listing.exits(0).out)
}
