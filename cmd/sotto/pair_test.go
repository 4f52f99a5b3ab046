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
)

// slowSearch matches a notice that a busy machine can cause.
var slowSearch = regexp.MustCompile(`sotto: looking for the other side.*\n`)

// inviteToPair starts sotto pair, and returns its code.
func inviteToPair(t *testing.T, env environment, args ...string) (*running, string) {
	t.Helper()
	r := startIn(t, env, append([]string{"pair", "--json"}, args...)...)
	r.wants(&r.out, `\n`)
	var first struct{ Code string }
	require.NoError(t, json.Unmarshal([]byte(r.out.String()), &first))
	return r, first.Code
}

// TestPair plays both parts with one configuration directory.
func TestPair(t *testing.T) {
	t.Parallel()
	home(t)
	succeeds(t, nil, "use", runRelay(t).url)
	bobFile, bobKey := person(t)
	bob := environment{"SOTTO_IDENTITY": bobFile}
	recv := start(t, "recv", "--follow", "--json")

	alice, code := inviteToPair(t, nil, "--name", "Bob", "--as", "Alice")
	got := succeeds(t, bob, "pair", code, "--as", "Robert")
	assert.Regexp(t, `^Alice \(\w{8}\): paired, with the fingerprint (\w+ ){5}\w+;`, got.out)
	assert.Empty(t, slowSearch.ReplaceAllString(got.errOut, ""))
	assert.Contains(t, alice.exits(0).out, `{"type":"contact","name":"Bob","address":"`+bobKey)
	assert.Contains(t, succeeds(t, nil, "send", "bob", "-m", "hi", "--json").out, `"suite":3`)
	succeeds(t, bob, "send", "alice", "-m", "hi")
	recv.wants(&recv.out, `"contact":"Bob".*"suite":3`)

	carolFile, carolKey := person(t)
	alice, code = inviteToPair(t, nil, "--name", "bob")
	assert.Regexp(t, `^Alice `, succeeds(t, nil, "pair", code, "--identity", carolFile).out, "a known key keeps its name")
	assert.Regexp(t, `(?s)Bob \(\w+\) is a contact already.*saved as "bob-2"`, alice.exits(cli.ExitFailed).errOut)
	assert.Regexp(t, `(?s)Bob +`+bobKey+`.*bob-2 +`+carolKey, succeeds(t, nil, "contact").out)
}

func TestPairReportsAChangedName(t *testing.T) {
	t.Parallel()
	home(t)
	succeeds(t, nil, "use", runRelay(t).url)
	bobFile, _ := person(t)
	alice, code := inviteToPair(t, nil, "--as", "علی\u200cرضا")
	got := succeeds(t, environment{"SOTTO_IDENTITY": bobFile}, "pair", code, "--as", "Bob (work)")
	assert.Regexp(t, "^علی\u200cرضا ", got.out)
	assert.NotContains(t, got.errOut, "calls itself")
	assert.Contains(t, alice.exits(0).errOut, `calls itself "Bob (work)", but has the name "Bob work"`)
}

// TestPairAcrossRelays has a configuration directory for each side.
func TestPairAcrossRelays(t *testing.T) {
	t.Parallel()
	hers, his := runRelay(t), runRelay(t)
	as := func(dir string) { setHome(t, func() (string, error) { return dir, nil }) }
	aliceHome, bobHome := t.TempDir(), t.TempDir()

	as(bobHome)
	succeeds(t, nil, "use", his.url)
	as(aliceHome)
	alice, code := inviteToPair(t, nil, "--relay", hers.url, "--name", "bob")
	as(bobHome)
	otherSpelling := strings.Replace(hers.url, "127.0.0.1", "localhost", 1)
	code, _, _ = strings.Cut(code, "@")
	assert.NotContains(t, succeeds(t, nil, "pair", code+"@"+otherSpelling, "--name", "alice").errOut, "sotto use")
	assert.Contains(t, alice.exits(0).errOut, "run: sotto use "+hers.url)
	assert.Contains(t, succeeds(t, nil, "contact").out, otherSpelling, "her loopback address need not work for him")
	succeeds(t, nil, "send", "alice", "-m", "to her")
	hisRecv := start(t, "recv", "--follow")

	as(aliceHome)
	succeeds(t, nil, "send", "bob", "-m", "to him")
	hisRecv.wants(&hisRecv.out, `^alice \(\w+\): to him\n`)
	succeeds(t, nil, "use", hers.url)
	herRecv := start(t, "recv", "--follow")
	herRecv.wants(&herRecv.out, `^bob \(\w+\): to her\n`)
}

func TestPairChecksFirst(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "contacts")
	env := environment{"SOTTO_RELAY": runRelay(t).url}
	refused := func(want string, args ...string) {
		t.Helper()
		got := sottoIn(t, "", env, append([]string{"pair", "--expire", "50ms"}, args...)...)
		assert.NotZero(t, got.code)
		assert.Contains(t, got.errOut, want)
		assert.Empty(t, got.out, "there is no code")
	}
	expired := sottoIn(t, "", env, "pair", "--expire", "50ms").errOut
	assert.Contains(t, expired, "another identity")
	assert.Regexp(t, `only on this machine.* or sotto use\n`, expired)
	refused("--name: a name must", "--name", "a,b")
	refused("cannot be at a tcp:// relay", "--relay", "tcp://127.0.0.1:1")
	writeConfig(t, file, "bob = 1234")
	refused(file+":1: invalid key", "--name", "bob")
	require.NoError(t, os.Remove(file))
	require.NoError(t, os.Mkdir(file, 0o700))
	refused("cannot write your contacts")
}
