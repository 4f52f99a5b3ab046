//go:build long || medium

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestAGuestSharesWithItsOwnIdentity(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--guests")
	ann, bob := newSponsor(t, r.url, sponsorToken), newMember(t, r.url)
	invitation := ann.link("")
	admitting := ann.start("recv", "--follow")
	bob.runs("group join --wait --as Bob", invitation)
	admitting.end()

	link := strings.TrimSpace(bob.runs("share --link", fileWith(t, "notes")).out)
	assert.Equal(t, "notes", bob.runs("get --yes --stdout", link).out)
	assert.Contains(t, bob.exits(1, "get --yes --stdout 4821-harbor-corn").errOut, "nobody is waiting with this code")
	assert.Contains(t, bob.exits(1, "doctor").out, "being a guest or listed in --allow is not enough")

	// A relay that only the link names does not learn who he is.
	bob.env["SOTTO_RELAY"] = runRelay(t).url
	file := bob.env["SOTTO_IDENTITY"]
	assert.Contains(t, bob.exits(1, "get --yes --stdout", link).errOut, "add --identity ")
	assert.Equal(t, "notes", bob.runs("get --yes --stdout --identity", file, link).out)

	bob.env["SOTTO_RELAY"] = r.url
	bob.runs("share --revoke", link)
	assert.Contains(t, bob.exits(1, "get --yes --stdout", link).errOut, "no longer has the file")
	assert.Contains(t, newMember(t, r.url).exits(1, "share --link", fileWith(t, "notes")).errOut, "a token is required")
}
