//go:build long || medium

package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
)

func TestNames(t *testing.T) {
	needsUnix(t, "admin socket")
	t.Parallel()
	home(t)
	socket := socketPath(t)
	r := runRelay(t, "--admin", socket)
	aliceFile, aliceKey := person(t)
	bobFile, bobKey := person(t)
	alice, bob := environment{"SOTTO_RELAY": r.url, "SOTTO_IDENTITY": aliceFile}, environment{"SOTTO_RELAY": r.url, "SOTTO_IDENTITY": bobFile}
	operator, label := environment{"SOTTO_ADMIN": socket}, `Alice Ü \(`+aliceKey[:8]+`\)`

	succeeds(t, nil, "contact", "add", "bob", bobKey)
	assert.Equal(t, "bob  "+bobKey+"  -\n", succeeds(t, nil, "contact").out)
	assert.Contains(t, sotto(t, "contact", "lst").errOut, `there is no command "lst"`)
	typo := sottoIn(t, "", alice, "send", "bop", "-m", "hi")
	assert.Equal(t, cli.ExitUsage, typo.code)
	assert.Contains(t, typo.errOut, `the closest match is "bob"`)

	first := succeeds(t, alice, "send", "BOB", "-m", "one")
	assert.Equal(t, "the text: stored for bob ("+bobKey[:8]+")\n", first.out)
	assert.Contains(t, first.errOut, "was found for bob (")
	assert.Contains(t, succeeds(t, operator, "admin", "inbox", "list").out, "  (bob)\n")
	assert.Contains(t, succeeds(t, operator, "admin", "inbox", "list", "bob").out, aliceKey)
	recv := startIn(t, bob, "recv", "--follow")
	recv.wants(&recv.out, `^`+aliceKey[:8]+` \([a-z ]+\): one\n`)
	succeeds(t, nil, "contact", "add", "Alice Ü", aliceKey)
	assert.Contains(t, succeeds(t, alice, "send", bobKey, "--until", "read", "-m", "two").out, "read by "+bobKey[:8], "as scripts expect")
	recv.wants(&recv.out, `\n`+label+`: two\n`)
	succeeds(t, alice, "send", "bob", "--clear", "-m", "three")
	recv.wants(&recv.out, `\n`+aliceKey[:8]+` \([a-z ]+\) \[clear, unverified, in the name of Alice Ü\]: three\n`)
	assert.Contains(t, succeeds(t, operator, "admin", "sessions", "brep:bob", "--json").out, `"contact":"bob"`)
	assert.Contains(t, succeeds(t, operator, "admin", "kick", "bob").out, "brep:"+bobKey)
	recv.end()

	assert.Equal(t, "words\nAlice Ü\n", sotto(t, "__complete", "send", "al").out)
	assert.Equal(t, "words\nbob\n", sotto(t, "__complete", "expose", "--allow", "b").out)
	assert.Equal(t, "words\n", sotto(t, "__complete", "connect", "bob", "").out)

	succeeds(t, alice, "send", "bob", "-m", "four")
	recv = startIn(t, bob, "recv", "--follow", "--json")
	recv.wants(&recv.out, `"from":"`+aliceKey+`","contact":"Alice Ü".*"four"`)

	succeeds(t, alice, "pub", "--retain", "news", "five")
	assert.Regexp(t, `^`+label+` \[retained\] news: five`, succeeds(t, bob, "sub", "news", "--count", "1").out)
	silent, typing := io.Pipe()
	defer typing.Close()
	chat := startWith(t, silent, bob, "chat", "lobby")
	chat.wants(&chat.errOut, "in the room")
	assert.Regexp(t, "not your contact.*sotto send bob and sotto recv --follow", succeeds(t, alice, "chat", "Bob").errOut)
	assert.NotContains(t, sottoIn(t, "six\n", alice, "chat", "lobby").errOut, "not your contact")
	chat.wants(&chat.out, `^`+label+`: six`)

	expose := startIn(t, bob, "expose", "web", strings.TrimPrefix(r.url, "ws://"), "--allow", "bob")
	expose.wants(&expose.out, "exposing")
	assert.Contains(t, sottoIn(t, "", alice, "connect", "bob", "web").errOut, "bob ("+bobKey[:8]+") does not allow you")
	expose.wants(&expose.errOut, `refused `+label)

	assert.Contains(t, sottoIn(t, "", bob, "block", "ali").errOut, `the closest match is "Alice Ü"`)
	assert.Regexp(t, `^`+label+`: blocked`, succeeds(t, bob, "block", "alice ü").out)
	assert.Contains(t, sottoIn(t, "", alice, "send", "bob", "-m", "seven").errOut, "has blocked you")
	succeeds(t, nil, "contact", "remove", "Bob")
	assert.Regexp(t, `^\{"name":"Alice Ü","address":"`+aliceKey+`","fingerprint":"[a-z ]+"\}\n$`, succeeds(t, nil, "contact", "list", "--json").out)
}

func TestRelayOfAContact(t *testing.T) {
	t.Parallel()
	home(t)
	const token = "sotto_0123456789abcdef0123456789abcdef"
	theirs, mine := runRelay(t, "--tokens", fileWith(t, token)), runRelay(t)
	env := environment{"SOTTO_TOKEN": token}
	bob, _ := person(t)
	id := strings.Fields(succeeds(t, env, "id", "--pairing", "--identity", bob, "--relay", theirs.url).out)
	succeeds(t, nil, "contact", "add", "bob", id[len(id)-1])
	send := []string{"send", "bob", "-m", "hi"}

	succeeds(t, nil, "use", mine.url)
	assert.Contains(t, sottoIn(t, "", env, send...).errOut, "withheld SOTTO_TOKEN", "the contact's relay is used, and is not the user's own")
	succeeds(t, nil, append(send, "--token", token)...)
	assert.Contains(t, sottoIn(t, "", environment{"SOTTO_RELAY": mine.url}, send...).errOut, "not linked with "+theirs.url)

	succeeds(t, env, "use", strings.Replace(theirs.url, "127.0.0.1", "localhost", 1))
	succeeds(t, env, send...)

	succeeds(t, nil, "use", "--forget")
	theirs.end()
	assert.Contains(t, sotto(t, send...).errOut, `is the relay of the contact "bob" right?`)
}

func TestRelayOfAContactGetsANewKey(t *testing.T) {
	t.Parallel()
	known := filepath.Join(home(t), "known_relays")
	r := runRelay(t)
	ann, _ := person(t)
	_, oldKey := person(t)
	id := strings.Fields(succeeds(t, nil, "id", "--pairing", "--identity", ann, "--relay", r.url).out)
	current := id[len(id)-1]
	old, err := crypto.ParsePairing(current)
	require.NoError(t, err)
	old.Relay, err = crypto.ParsePublicKey(oldKey)
	require.NoError(t, err)
	succeeds(t, nil, "contact", "add", "ann", old.String())
	writeConfig(t, known, r.url+" "+oldKey+"\n")
	send := []string{"send", "ann", "-m", "hi"}

	assert.Regexp(t, `lost its data.*intercepted.*known_relays, and pair again`, sotto(t, "use", r.url).errOut)
	assert.Regexp(t, `lost its data.*intercepted.*known_relays, and then run sotto pair again`, sotto(t, send...).errOut)
	writeConfig(t, known, "")
	assert.Regexp(t, `intercepted.*confirms the new key, run sotto pair again`, sotto(t, send...).errOut)
	succeeds(t, nil, "use", r.url)
	assert.Contains(t, sotto(t, send...).errOut, `the contact "ann" still has its old key; run sotto pair again, or sotto contact add ann `)
	succeeds(t, nil, "contact", "add", "ann", current)
	succeeds(t, nil, send...)
}
