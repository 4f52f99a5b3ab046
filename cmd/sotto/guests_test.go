//go:build long || medium

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

const sponsorToken = "Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e"

func newSponsor(t *testing.T, url, token string) *member {
	ann := newMember(t, url)
	ann.env["SOTTO_TOKEN"] = token
	ann.runs("group create team --as Ann")
	return ann
}

func TestAGuestSurvivesARestartAndARestore(t *testing.T) {
	needsUnix(t, "admin socket")
	t.Parallel()
	data, backup, socket := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "backup"), socketPath(t)
	flags := []string{"--tokens", fileWith(t, sponsorToken), "--guests", "--admin", socket, "--data"}
	r := runRelay(t, append(flags, data)...)
	ann, bob := newSponsor(t, r.url, sponsorToken), newMember(t, "")
	invited := ann.runs("group invite team")
	assert.NotContains(t, withoutRandomWords(invited.errOut), "token")
	link := strings.TrimSpace(invited.out)

	joining := bob.start("group", "join", "--wait", "--as", "Bob", link)
	require.Eventually(t, func() bool {
		members := ann.runs("group members team")
		assert.NotContains(t, members.errOut, "post-quantum")
		return strings.Contains(members.out, bob.address[:8])
	}, wait, tick)
	assert.NotContains(t, withoutRandomWords(joining.exits(0).errOut), "connect")
	bob.runs("post team -m hello")
	assert.Contains(t, bob.runs("group create own --relay", r.url).out, "own")
	assert.Contains(t, bob.runs("group invite own").errOut, "only users with a listed key or token can invite guests")
	assert.Contains(t, newMember(t, "").exits(1, "group join", link).errOut,
		"does not let you in: the invitation link has been used up; ask for a new one")

	laptop := &member{t: t, env: environment{"SOTTO_IDENTITY": filepath.Join(t.TempDir(), "identity"), "SOTTO_RELAY": r.url}}
	assert.Contains(t, laptop.exits(1, "device join --yes 4821-harbor-corn").errOut, "sotto device recovery-key")
	assert.Contains(t, laptop.exits(1, "device join --yes 482193745-harbor-corn").errOut, "device code is unknown")
	linking, code := offerLink(t, environment{"SOTTO_IDENTITY": bob.env["SOTTO_IDENTITY"], "SOTTO_RELAY": r.url})
	assert.NotContains(t, withoutRandomWords(laptop.runs("device join --yes", code).errOut), "token")
	linking.exits(0)
	assert.Contains(t, laptop.runs("read team --last 1").out, "hello")

	manage := func(code int, args ...string) result {
		t.Helper()
		return start(t, append([]string{"admin", "--admin", socket}, args...)...).exits(code)
	}
	manage(0, "backup", backup)
	require.Zero(t, sotto(t, "inbox", "check", backup).code)
	for _, dir := range []string{data, backup} {
		require.Zero(t, r.end())
		r = runRelay(t, append(flags, dir)...)
		bob.runs("pub news hello --relay", r.url)
		assert.Regexp(t, bob.address+` +guest .* `+ann.address[:8]+` +"token on line 1"`, manage(0, "guests", "list").out)
	}

	const newToken = "Zt3nWq8yKd5mRv2xJh7cFs4bLp9gEu6a"
	require.Zero(t, r.end())
	r = runRelay(t, "--tokens", fileWith(t, newToken), "--guests", "--admin", socket, "--data", data)
	assert.Contains(t, bob.exits(1, "pub news hello --relay", r.url).errOut, "no longer admitted")
	move := func(token string) result {
		return sottoIn(t, token, nil, "admin", "--admin", socket, "guests", "move", ann.address[:8])
	}
	assert.Contains(t, move(sponsorToken).errOut, "could not log in with that token")
	assert.Contains(t, move(newToken+"\n"+sponsorToken).errOut, "several tokens")
	assert.Equal(t, "ended guests moved: 1\n", move(newToken+" # Ann\n").out)
	bob.runs("pub news hello --relay", r.url)

	manage(0, "guests", "promote", bob.address[:8])
	assert.Contains(t, manage(0, "guests", "list", "--json").out, `"status":"promoted"`)
	manage(0, "guests", "remove", bob.address)
	assert.Contains(t, bob.exits(1, "pub news hello --relay", r.url).errOut, "this relay is private")
	assert.Contains(t, manage(1, "guests", "remove", bob.address).errOut, "no guest of this relay")
	assert.Contains(t, manage(2, "guests", "remove", "192.0.2.1").errOut, "give a key from")
}

func TestAPassOpensNoOtherEntrance(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--jwt-secret", fileWith(t, jwtSecret), "--guests",
		"--contacts", "open", "--limits", "off", "--json-in-use", "share", "--log-level", "debug",
		"--listen", "tcp://127.0.0.1:0", "--listen", "tcp://127.0.0.1:0?dialect=json", "--listen", "udp://127.0.0.1:0")
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	connect := func(v visitor) *client.Client {
		c, err := dial.Connect(ctx, r.ready.Listeners[0].URL, v.Identity, &dial.Options{Token: v.token})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	linkOf := func(token string) *client.Link {
		g, err := connect(newVisitor(t, token)).NewGroup(ctx)
		require.NoError(t, err)
		link, err := g.NewLink(ctx, client.LinkOptions{Uses: 2})
		require.NoError(t, err)
		return link
	}
	link := linkOf(sponsorToken)
	applicant, guest := newVisitor(t, link.Pass()), newVisitor(t, link.Pass())
	join, err := connect(guest).JoinGroup(ctx, link, "")
	require.NoError(t, err)
	_, err = join.Wait(ctx)
	require.NoError(t, err)
	guest.token = ""
	invitedByJWT := newVisitor(t, linkOf(hs256(`{"exp":4102444800}`)).Pass())

	for name, e := range entrances(t, r.ready) {
		assert.Regexp(t, "has no pass for it|token is not valid", fmt.Sprint(e.enter(ctx, invitedByJWT)), name)
		for _, v := range []visitor{applicant, guest} {
			if err := e.enter(ctx, v); strings.HasPrefix(name, "brep") {
				assert.NoError(t, err, name)
			} else {
				assert.Regexp(t, "relay is private|token is not valid", fmt.Sprint(err), name)
			}
		}
	}
	assert.Zero(t, r.end())
	assert.NotContains(t, r.errOut.String(), "sotto-pass")
}

func TestGuestsRequireSomebodyWhoCanInvite(t *testing.T) {
	for _, flags := range [][]string{{}, {"--jwt-secret", fileWith(t, jwtSecret)}} {
		refused := sotto(t, append([]string{"serve", "--listen", "ws://127.0.0.1:0", "--guests"}, flags...)...)
		assert.Equal(t, 2, refused.code)
		assert.Contains(t, refused.errOut, "--guests requires --tokens or --allow")
	}
}

// invitesAndWaits has a newcomer use a link, and returns both commands.
func (m *member) invitesAndWaits(newcomer *member, flags ...string) (inviting, joining *running) {
	inviting = m.start(append([]string{"group", "invite", "team", "--wait"}, flags...)...)
	inviting.wants(&inviting.out, `\n`)
	return inviting, newcomer.start("group", "join", "--wait", strings.TrimSpace(inviting.out.String()))
}

func TestAGuestFollowsAMoveWithANewLink(t *testing.T) {
	t.Parallel()
	flags := []string{"--tokens", fileWith(t, sponsorToken), "--guests"}
	ann, bob := newSponsor(t, runRelay(t, flags...).url, sponsorToken), newMember(t, "")
	inviting, joining := ann.invitesAndWaits(bob)
	joining.exits(0)
	inviting.exits(0)

	url := runRelay(t, flags...).url
	advice := ann.runs("group move team --token", sponsorToken, url).errOut
	assert.Regexp(t, `(?s)locks them out.*a new link.*moving the group.*--save-token.*group invite team`, advice)
	bob.exits(1, "post team -m lost")
	ann.env["SOTTO_RELAY"] = url // so that her token goes there; a saved one would be Bob's too
	inviting, joining = ann.invitesAndWaits(bob)
	joining.exits(0)
	inviting.exits(0)
	bob.runs("post team -m back")
}

func TestInviteFailsIfTheNewcomerIsLeftOut(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--guests", "--limit", "guests=1")
	ann := newSponsor(t, r.url, sponsorToken)
	bob := newMember(t, "")
	waiting, _ := ann.invitesAndWaits(bob, "--approval")
	waiting.wants(&waiting.out, `waiting`)
	inviting, joining := ann.invitesAndWaits(newMember(t, "")) // who takes the only place
	joining.exits(0)
	inviting.exits(0)
	ann.exits(1, "group approve team", bob.address)
	assert.Contains(t, waiting.exits(1).errOut, "not seen in the group")
}
