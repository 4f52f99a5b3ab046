//go:build long || medium

package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// inviteAndWait starts group invite --wait, and returns once that has printed its link.
func (u *user) inviteAndWait(flags ...string) (_ *running, link string) {
	r := u.start("", append([]string{"group", "invite", "team", "--wait", "--page", "https://chat.example/"}, flags...)...)
	r.wants(&r.out, `\n`)
	return r, regexp.MustCompile(`https[^"\s]+`).FindString(r.out.String())
}

// otherDevice returns a user with the same identity and no state.
func (u *user) otherDevice() *user {
	other := newUser(u.t, u.relay)
	key, err := os.ReadFile(u.identity)
	require.NoError(u.t, err)
	require.NoError(u.t, os.WriteFile(other.identity, key, 0o600))
	return other
}

// simulateTeam runs a long test in which ann owns the group team.
func simulateTeam(t *testing.T, test func(t *testing.T, ann, bob *user)) {
	testenv.Long(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.succeeds("group", "create", "team")
		test(t, ann, bob)
	})
}

func TestInviteWaitsForAllUsesAcrossARestart(t *testing.T) {
	simulateTeam(t, func(t *testing.T, ann, bob *user) {
		cy := newUser(t, ann.relay)
		invite, link := ann.inviteAndWait("--uses", "2")
		assert.Equal(t, "team: member\n", bob.succeeds("group", "join", link, "--as", "Bob").out)
		ann.relay.skip(5 * time.Minute)
		cy.succeeds("group", "join", link, "--wait")
		got := invite.exits(0)
		assert.Equal(t, fmt.Sprintf("%s\n%.8s \"Bob\": admitted\n%.8s: admitted\n", link, bob.address, cy.address), got.out)
		assert.NotContains(t, got.errOut, "admitted")
	})
}

func TestInviteWaitsBesideRecv(t *testing.T) {
	for _, where := range []string{"before", "after", "other device", "other device, during an outage"} {
		t.Run(where, func(t *testing.T) {
			simulateTeam(t, func(t *testing.T, ann, bob *user) {
				receiver := ann
				if strings.HasPrefix(where, "other device") {
					receiver = ann.otherDevice()
					receiver.succeeds("group", "list")
				}
				var recv *running
				if where != "after" {
					recv = receiver.start("", "recv", "--follow")
					time.Sleep(time.Second)
				}
				invite, link := ann.inviteAndWait()
				if where == "after" {
					recv = receiver.start("", "recv", "--follow")
				}
				if strings.HasSuffix(where, "outage") {
					ann.status.Store(503)
					ann.relay.skip(time.Second)
				}
				time.Sleep(time.Minute)
				assert.Equal(t, "team: member\n", bob.succeeds("group", "join", link).out)
				ann.status.Store(0)
				assert.Equal(t, fmt.Sprintf("%s\n%.8s: admitted\n", link, bob.address), invite.exits(0).out)
				recv.wants(&recv.errOut, "admitted")
				bob.succeeds("send", "-m", "thanks", ann.address)
				recv.wants(&recv.out, "thanks")
				assert.Zero(t, recv.end())
			})
		})
	}
}

func TestInviteWaitsForApproval(t *testing.T) {
	simulateTeam(t, func(t *testing.T, ann, bob *user) {
		invite, link := ann.inviteAndWait("--approval", "--json")
		join := bob.start("", "group", "join", link, "--as", "Bob", "--wait")
		invite.wants(&invite.errOut, "sotto group approve team "+bob.address[:16])
		time.Sleep(time.Minute)
		ann.succeeds("group", "approve", "team", bob.address[:16])
		join.exits(0)
		_, newcomers, _ := strings.Cut(invite.exits(0).out, "\n")
		line := `{"address":"` + bob.address + `","name":"Bob","status":"%s"}` + "\n"
		assert.Equal(t, fmt.Sprintf(line+line, "waiting", "admitted"), newcomers)
	})
}

func TestInviteStopsWaiting(t *testing.T) {
	simulateTeam(t, func(t *testing.T, ann, bob *user) {
		ann.start("", "group", "invite", "team", "--wait", bob.address).exits(cli.ExitUsage)

		invite, link := ann.inviteAndWait()
		assert.Equal(t, cli.ExitFailed, invite.end())
		assert.Contains(t, invite.errOut.String(), "the link stays open")

		invite, other := ann.inviteAndWait()
		assert.Equal(t, "team: member\n", bob.succeeds("group", "join", link).out)
		ann.succeeds("group", "revoke", "team", other)
		assert.Contains(t, invite.exits(cli.ExitFailed).errOut, "the link has ended")
		assert.Equal(t, other+"\n", invite.out.String(), "Bob has used another link")

		invite, _ = ann.inviteAndWait()
		ann.succeeds("group", "remove", "team", bob.address)
		assert.Contains(t, invite.exits(cli.ExitFailed).errOut, "the link has ended")

		invite, _ = ann.inviteAndWait("--expire", "1m")
		assert.Contains(t, invite.exits(cli.ExitFailed).errOut, "the link has expired")

		invite, _ = ann.inviteAndWait("--expire", "1m")
		ann.status.Store(503)
		ann.relay.skip(time.Second)
		assert.Contains(t, invite.exits(cli.ExitFailed).errOut, "the link has expired")
	})
}

// The admin that docs/groups.md describes also starts the epoch when a member leaves.
func TestInviteWaitsWhileAMemberLeaves(t *testing.T) {
	simulateTeam(t, func(t *testing.T, ann, admin *user) {
		cy, dan := newUser(t, ann.relay), newUser(t, ann.relay)
		invite, link := ann.inviteAndWait()
		admin.succeeds("group", "join", link)
		invite.exits(0)
		ann.succeeds("group", "promote", "team", admin.address)
		link = admin.succeeds("group", "invite", "team", "--uses", "100", "--page", "https://chat.example/").out
		recv := admin.start("", "recv", "--follow")
		assert.Equal(t, "team: member\n", cy.succeeds("group", "join", link).out, "without the owner")

		invite, link = ann.inviteAndWait()
		ann.throttle(0)
		cy.succeeds("group", "leave", "team")
		time.Sleep(time.Minute)
		require.Empty(t, invite.done, invite.errOut.String())
		dan.succeeds("group", "join", link, "--wait")
		invite.exits(0)
		assert.Zero(t, recv.end())
	})
}

func TestInviteWaitsForAnAdditionOnASlowLink(t *testing.T) {
	for _, adder := range []string{"itself", "other device"} {
		t.Run(adder, func(t *testing.T) {
			simulateTeam(t, func(t *testing.T, ann, bob *user) {
				slowUser := ann
				if adder == "other device" {
					slowUser = ann.otherDevice()
					slowUser.succeeds("group", "list")
					slowUser.start("", "recv", "--follow")
					time.Sleep(time.Second)
				}
				invite, link := ann.inviteAndWait()
				slow := relaytest.Faults{Bandwidth: 2000, Delay: 2 * time.Second}
				slowUser.net.Set(slow, slow)

				join := bob.start("", "group", "join", link, "--wait")
				assert.Equal(t, fmt.Sprintf("%s\n%.8s: admitted\n", link, bob.address), invite.exits(0).out)
				join.exits(0)
			})
		})
	}
}

func TestInviteDoesNotFollowAMove(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	ann := newMember(t, runRelay(t).url)
	ann.runs("group create team")
	invite := ann.start("group", "invite", "team", "--wait")
	invite.wants(&invite.out, "#join=")
	ann.runs("group move team", runRelay(t).url)
	invite.wants(&invite.errOut, "the link has ended, because the group has moved")
	assert.Equal(t, 1, strings.Count(invite.exits(cli.ExitFailed).out, "\n"))
}
