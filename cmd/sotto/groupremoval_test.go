//go:build long || medium

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestEndingALinkAdmitsNobodyWhoWaitsAtIt(t *testing.T) {
	testenv.Long(t) // a request to join waits for three seconds
	t.Parallel()
	for _, command := range []string{"remove", "revoke"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			r := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--guests")
			ann, bob, thief := newSponsor(t, r.url, sponsorToken), newMember(t, ""), newMember(t, "")
			ann.runs("group invite team", bob.address)
			link := strings.TrimSpace(ann.runs("group invite team --uses 5").out)
			assert.Contains(t, thief.runs("group join", link).out, "waiting")

			ann.runs("group "+command+" team", map[string]string{"remove": bob.address, "revoke": link}[command])
			assert.Contains(t, newMember(t, "").exits(1, "group join", link).errOut, "was revoked, or has ended")
			assert.NotContains(t, ann.runs("group members team --json").out, thief.address)
		})
	}
}

func TestAMemberWhoIsAddedAgainCanPostAtOnce(t *testing.T) {
	testenv.Long(t) // a request to join waits for three seconds
	t.Parallel()
	r := runRelay(t)
	ann, bob := newMember(t, r.url), newMember(t, r.url)
	ann.runs("group create team")
	bob.runs("group join", strings.TrimSpace(ann.runs("group invite team").out))
	ann.runs("group members team")
	bob.runs("post team -m first")
	ann.runs("group remove team", bob.address)
	assert.Contains(t, bob.runs("group list").out, "removed")
	assert.Contains(t, bob.exits(1, "read team").errOut, "no longer a member")

	ann.runs("group invite team", bob.address)
	bob.runs("post team -m again")
	assert.Contains(t, ann.runs("read team").out, "again")
}
