//go:build long || medium

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func TestContactAtALinkedPrivateRelay(t *testing.T) {
	t.Parallel()
	home(t)
	ourToken, theirToken := sponsorToken, "Zt3nWq8yKd5mRv2xJh7cFs4bLp9gEu6a"
	ourIdentity, ourKey := person(t)
	theirs := runRelay(t, "--tokens", fileWith(t, theirToken), "--mesh-allow", fileWith(t, ourKey), "--mesh-private-addresses")
	ours := runRelay(t, "--tokens", fileWith(t, ourToken), "--identity", ourIdentity,
		"--peer", theirs.url+"#"+theirs.key, "--mesh-private-addresses")
	identity, _ := person(t)
	bob := environment{"SOTTO_IDENTITY": identity, "SOTTO_RELAY": theirs.url, "SOTTO_TOKEN": theirToken}
	words := strings.Fields(sottoIn(t, "", bob, "id", "--pairing").out)
	require.Zero(t, sotto(t, "contact", "add", "bob", words[len(words)-1]).code)

	require.Zero(t, sotto(t, "use", runRelay(t).url).code)
	for _, command := range []string{"send bob -m hi", "connect bob web", "connect bob web --listen 0"} {
		got := sotto(t, strings.Fields(command)...)
		assert.Equal(t, cli.ExitFailed, got.code, command)
		assert.Regexp(t, "--token.*probably not linked", got.errOut, command)
	}

	require.Zero(t, sotto(t, "use", ours.url, "--token", ourToken, "--save-token").code)
	require.EventuallyWithT(t, func(c *assert.CollectT) { // until the relays are linked
		got := sottoIn(t, "piped", nil, "send", "bob", "-m", "-")
		assert.Zero(c, got.code, got.errOut)
	}, wait, 100*time.Millisecond)
	recv := startIn(t, bob, "recv", "--follow")
	recv.wants(&recv.out, "piped")

	ann, annKey := person(t)
	startIn(t, bob, "expose", "web", strings.TrimPrefix(theirs.url, "ws://"), "--allow", annKey)
	got := sottoIn(t, "GET / HTTP/1.0\r\n\r\n", nil, "connect", "bob", "web", "--identity", ann)
	assert.Contains(t, got.out, "HTTP/1.0", got.errOut)

	got = sotto(t, "send", "bob", "-m", "hi", "--token", "meant-for-their-relay")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.NotContains(t, got.errOut, ours.url)
}
