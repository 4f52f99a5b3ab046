//go:build long || medium

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// offerLink starts sotto device link, and returns its code.
func offerLink(t *testing.T, env environment, args ...string) (*running, string) {
	t.Helper()
	r := startIn(t, env, append([]string{"device", "link", "--json", "--yes"}, args...)...)
	r.wants(&r.out, `\n`)
	var first struct{ Code string }
	require.NoError(t, json.Unmarshal([]byte(r.out.String()), &first))
	return r, first.Code
}

func addressIn(t *testing.T, file string) string {
	t.Helper()
	id, err := crypto.LoadIdentity(file)
	require.NoError(t, err)
	return id.String()
}

var shownWords = regexp.MustCompile(`these words:\s+((?:\w+ ){5}\w+)`)

func TestDeviceLink(t *testing.T) {
	t.Parallel()
	relay := runRelay(t)
	home(t)
	oldFile, address := person(t)
	old := environment{"SOTTO_IDENTITY": oldFile, "SOTTO_RELAY": relay.url}
	friendFile, _ := person(t)
	friend := environment{"SOTTO_IDENTITY": friendFile, "SOTTO_RELAY": relay.url}
	succeeds(t, old, "group", "create", "team")
	succeeds(t, old, "id", "--pairing") // a card that only the old device can open
	succeeds(t, friend, "send", address, "-m", "before linking")
	link, code := offerLink(t, old)

	dir := home(t)
	assert.Contains(t, sotto(t, "get", code).errOut, "this code is for sotto device join")
	joined := succeeds(t, nil, "device", "join", "--yes", "sotto device join "+code)
	assert.Contains(t, joined.out, address)
	linked := link.exits(0)
	assert.Contains(t, linked.errOut, "for good")
	assert.Contains(t, linked.out, `"words":"`+shownWords.FindStringSubmatch(joined.errOut)[1])

	assert.Contains(t, succeeds(t, nil, "use").out, relay.url)
	succeeds(t, nil, "post", "team", "-m", "from the new device")
	assert.Contains(t, succeeds(t, nil, "group", "list").out, "team")
	assert.Contains(t, succeeds(t, old, "device", "shared").out, "shared: on")
	assert.Contains(t, succeeds(t, nil, "id").out, "shared ")
	succeeds(t, friend, "send", address, "-m", "after linking")
	assert.Regexp(t, `(?s)before linking.*after linking`, succeeds(t, nil, "recv", idle).out)

	link, code = offerLink(t, old)
	succeeds(t, nil, "device", "join", "--yes", "--replace", code)
	link.exits(0)
	assert.NoFileExists(t, filepath.Join(dir, "identity.old"), "it is the same identity")
}

func TestDeviceJoinKeepsWhatItReplaces(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "identity")
	own, other := runRelay(t), runRelay(t)
	succeeds(t, nil, "use", own.url)
	succeeds(t, nil, "group", "create", "mine")
	previous := addressIn(t, file)
	id := testenv.Identity(t).WithX25519(testenv.Identity(t).X25519())
	link, code := offerLink(t, environment{"SOTTO_IDENTITY_KEY": crypto.FormatIdentity(id), "SOTTO_RELAY": other.url})

	for want, args := range map[string][]string{
		"add --yes":     {code, "--replace"},
		"add --replace": {code, "--yes"},
		"is mistyped":   {"4821-hrabor-corn", "--yes", "--replace"},
	} {
		got := sotto(t, append([]string{"device", "join"}, args...)...)
		assert.NotZero(t, got.code)
		assert.Contains(t, got.errOut, want)
		assert.NotRegexp(t, "hrabor|harbor", got.errOut)
	}
	_, contactCode := inviteToPair(t, nil)
	assert.Contains(t, sotto(t, "device", "join", "--yes", "--replace", contactCode).errOut, "this code is for sotto pair")
	require.Equal(t, previous, addressIn(t, file))

	assert.Contains(t, succeeds(t, nil, "device", "join", "--yes", "--replace", code).errOut, "run: sotto use "+other.url)
	link.exits(0)
	assert.NoError(t, id.Save(file), "the file has both keys")
	assert.NoDirExists(t, file+".state")
	assert.Contains(t, succeeds(t, nil, "use").out, own.url)
	assert.Contains(t, succeeds(t, nil, "group", "list", "--identity", file+".old").out, "mine")
	assert.Contains(t, succeeds(t, nil, "device", "shared", "--identity", file+".old").out, "shared: off")
}

func TestDeviceWrongCode(t *testing.T) {
	t.Parallel()
	dir := home(t)
	oldFile, _ := person(t)
	link, code := offerLink(t, nil, "--relay", runRelay(t).url, "--identity", oldFile)
	parts := strings.SplitN(code, "-", 3)
	parts[1] = map[bool]string{true: "zebra", false: "zoo"}[parts[1] == "zoo"]
	assert.Contains(t, sotto(t, "device", "join", "--yes", strings.Join(parts, "-")).errOut, "the code was wrong")
	assert.Contains(t, link.exits(cli.ExitFailed).errOut, "the code was wrong")
	assert.NoFileExists(t, filepath.Join(dir, "identity"))
	assert.NoFileExists(t, filepath.Join(dir, "settings"))
	assert.NoFileExists(t, oldFile+".shared")
}

func TestRecoveryKeyOpensWaitingLetters(t *testing.T) {
	t.Parallel()
	for _, hasState := range []bool{true, false} {
		simulate(t, func(t *testing.T, ann, bob *user) {
			if hasState {
				bob.succeeds("recv", "--state")
			}
			printed := bob.succeeds("device", "recovery-key")
			assert.Contains(t, printed.errOut, "your identity is now shared")
			assert.Equal(t, hasState, strings.Contains(printed.errOut, "run sotto recv"))
			assert.NotContains(t, bob.succeeds("device", "recovery-key").errOut, "letters")

			bob.succeeds("recv", "--state")
			ann.succeeds("send", bob.address, "-m", "waiting")
			device := bob.newDevice()
			device.start(printed.out, "device", "restore").exits(0)
			assert.Contains(t, device.succeeds("recv").out, "waiting")
		})
	}
}

func TestRecoveryKey(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "identity")
	assert.Contains(t, sotto(t, "device", "recovery-key").errOut, "there is no identity")
	oldFile, address := person(t)
	printed := succeeds(t, nil, "device", "recovery-key", "--identity", oldFile)
	assert.Contains(t, printed.errOut, "sotto device shared off --identity ")
	key := printed.out
	assert.Contains(t, succeeds(t, environment{"SOTTO_IDENTITY_KEY": key}, "id").out, address)

	succeeds(t, nil, "id")
	previous := addressIn(t, file)
	for want, got := range map[string]result{
		"add --replace":        sottoIn(t, key, nil, "device", "restore"),
		"mistyped":             sottoIn(t, key[:60], nil, "device", "restore", "--replace"),
		"no recovery key":      sotto(t, "device", "restore", "--replace"),
		"takes no arguments":   sotto(t, "device", "restore", "--replace", key),
		"shell's history":      sotto(t, "device", key),
		"on standard input":    sotto(t, "device", "join", key),
		"sotto device restore": sotto(t, key),
		"KEY: the recovery":    sottoIn(t, "", environment{"SOTTO_IDENTITY_KEY": key[:60]}, "id"),
		"unset it":             sottoIn(t, key, environment{"SOTTO_IDENTITY_KEY": key}, "device", "restore", "--replace"),
	} {
		assert.NotZero(t, got.code, want)
		assert.Contains(t, got.errOut, want)
		assert.NotContains(t, got.errOut, key[18:26])
	}
	require.Equal(t, previous, addressIn(t, file))

	require.Zero(t, sottoIn(t, "# mine\r\n"+strings.ToUpper(key), nil, "device", "restore", "--replace").code)
	require.Zero(t, sottoIn(t, key, nil, "device", "restore").code, "the same identity needs no consent")
	assert.Contains(t, succeeds(t, nil, "device", "shared").out, "shared: on")
	assert.Contains(t, succeeds(t, nil, "device", "shared", "off").out, "shared: off")

	require.NoError(t, os.Truncate(file, 30))
	assert.Contains(t, sottoIn(t, key, nil, "device", "restore", "--replace").out, "identity.old-2")
	assert.Equal(t, address, addressIn(t, file))
	assert.Equal(t, previous, addressIn(t, file+".old"))
}

func TestRecvOnTwoDevices(t *testing.T) {
	t.Parallel()
	home(t)
	succeeds(t, nil, "use", runRelay(t).url)
	id := testenv.Identity(t)
	device := func() environment {
		file := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, id.Save(file))
		return environment{"SOTTO_IDENTITY": file, "SOTTO_STATE": "true"}
	}
	laptop, phone := device(), device()
	succeeds(t, phone, "device", "shared", "on")
	first := startIn(t, laptop, "recv", "--follow")
	succeeds(t, nil, "send", id.String(), "-m", "one")
	first.wants(&first.out, "one")
	refused := sottoIn(t, "", phone, "recv", idle)
	assert.Equal(t, cli.ExitFailed, refused.code)
	assert.Contains(t, refused.errOut, "sotto device shared on")

	succeeds(t, laptop, "device", "shared", "on")
	first.wants(&first.errOut, "connected again")
	succeeds(t, nil, "send", id.String(), "-m", "two")
	first.wants(&first.out, "two")
	second := startIn(t, phone, "recv", "--follow")
	first.wants(&first.errOut, "another device gets your mail")
	succeeds(t, laptop, "id", "--pairing")
	succeeds(t, nil, "send", id.String(), "-m", "three")
	second.wants(&second.out, "three")
	require.Zero(t, second.end())

	succeeds(t, phone, "recv", idle)
	succeeds(t, nil, "send", id.String(), "-m", "four")
	first.wants(&first.out, "four")
	assert.Equal(t, 1, strings.Count(first.errOut.String(), "another device"))
}

func TestDeviceLinkAtPrivateRelays(t *testing.T) {
	t.Parallel()
	home(t)
	const token = sponsorToken
	oldFile, address := person(t)
	listedFile, listed := person(t)
	relay := runRelay(t, "--allow", fileWith(t, address+"\n"+listed), "--tokens", fileWith(t, token))
	old := environment{"SOTTO_IDENTITY": oldFile, "SOTTO_RELAY": relay.url}

	link, code := offerLink(t, old)
	file := filepath.Join(home(t), "identity")
	assert.Contains(t, sottoIn(t, "", environment{"SOTTO_TOKEN": token}, "device", "join", "--yes", code).errOut, "SOTTO_TOKEN",
		"the variable is not meant for a relay that a code names")
	joined := succeeds(t, nil, "device", "join", "--yes", "--token", token, code)
	assert.Contains(t, joined.errOut, "tokens and headers are not remembered")
	link.exits(0)
	assert.Equal(t, address, addressIn(t, file))

	link, code = offerLink(t, old)
	succeeds(t, nil, "device", "join", "--yes", "--replace", "--identity", listedFile, code)
	link.exits(0)
	assert.Equal(t, address, addressIn(t, listedFile))
}
