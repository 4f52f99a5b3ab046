//go:build long || medium

package main

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func (m *member) identityText() string {
	text, err := os.ReadFile(m.env["SOTTO_IDENTITY"])
	require.NoError(m.t, err)
	return string(text)
}

// job returns a user who has only the identity of m, in a variable.
func (m *member) job() *member {
	env := maps.Clone(m.env)
	delete(env, "SOTTO_IDENTITY")
	env["SOTTO_IDENTITY_KEY"] = m.identityText()
	return &member{m.t, env, m.address}
}

// otherMachine returns a user who has only a copy of the identity file of m.
func (m *member) otherMachine() *member {
	env := maps.Clone(m.env)
	env["SOTTO_IDENTITY"] = filepath.Join(m.t.TempDir(), "identity")
	require.NoError(m.t, os.WriteFile(env["SOTTO_IDENTITY"], []byte(m.identityText()), 0o600))
	return &member{m.t, env, m.address}
}

// teamOfTwo returns the owner and the member of a group called team.
func teamOfTwo(t *testing.T) (ann, bob *member, group string) {
	url := runRelay(t).url
	ann, bob = newMember(t, url), newMember(t, url)
	var team struct{ Group string }
	require.NoError(t, json.Unmarshal([]byte(ann.runs("group create team --json").out), &team))
	ann.runs("group invite team", bob.address)
	bob.runs("group join --as Bob", team.Group)
	return ann, bob, team.Group
}

func TestJobWithTheIdentityAlone(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	recv := bob.start("recv", "--follow")
	job := bob.job()
	assert.Equal(t, result{0, "team: messages stored: 1\n", ""}, job.runs("post team -m built --as CI"))
	assert.Contains(t, job.runs("read --last 1", team).out, `"CI": built`)
	assert.Equal(t, "team: member\n", job.runs("group list").out)
	assert.Contains(t, job.runs("group members team").out, ann.address[:8]+": owner")
	assert.Contains(t, job.runs("id").out, bob.address)
	assert.Contains(t, job.exits(cli.ExitFailed, "read team").errOut, "save the identity in a file")
	ann.runs("send -m private --until read", bob.address)
	assert.Zero(t, recv.end())
	assert.Empty(t, recv.errOut.String())

	job.runs("post team -m unsigned")
	assert.Contains(t, ann.runs("read team --last 1").out, `"Bob": unsigned`)
	job.env["SOTTO_IDENTITY_KEY"] = ""
	assert.Contains(t, job.exits(cli.ExitUsage, "post team -m hi").errOut, "is set, but empty")
	job.env["SOTTO_IDENTITY_KEY"] = strings.ReplaceAll(bob.identityText(), "\n", " ")
	job.runs("post team -m flattened")
	job.env["SOTTO_IDENTITY_KEY"] = bob.identityText()[:150]
	failure := job.exits(cli.ExitUsage, "post team -m hi").errOut
	assert.Contains(t, failure, "SOTTO_IDENTITY_KEY is not a complete identity")
	assert.NotContains(t, failure, bob.identityText()[120:150])
}

func TestJobTakesNoTitleForAName(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	var alerts struct{ Group string }
	require.NoError(t, json.Unmarshal([]byte(ann.runs("group create alerts --json").out), &alerts))
	ann.runs("group invite alerts", bob.address)
	job := bob.job()
	assert.Contains(t, job.exits(cli.ExitFailed, "post alerts -m secret").errOut, `no group of yours with the name "alerts"`)
	job.runs("read --last 1", alerts.Group) // which joins it, without naming it
	job.exits(cli.ExitFailed, "post alerts -m secret")
	assert.Contains(t, job.runs("group list").out, alerts.Group+` ("alerts"): member`)
}

func TestOtherMachineHasTheGroups(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	ann.runs("post team -m first")
	laptop := bob.otherMachine()
	assert.Equal(t, []string{"first"}, postsIn(t, laptop.runs("read team --json").out))
	laptop.runs("group leave team")
	assert.Equal(t, "team: removed\n", bob.runs("group list").out)
	assert.Equal(t, "team: owner\n", ann.otherMachine().runs("group list").out)
}

func TestPostFromAReadOnlyDirectory(t *testing.T) {
	if runtime.GOOS == "windows" || os.Geteuid() == 0 {
		t.Skip("permissions do not keep this user from writing")
	}
	t.Parallel()
	home(t)
	_, bob, _ := teamOfTwo(t)
	job := bob.otherMachine()
	dir := filepath.Dir(job.env["SOTTO_IDENTITY"])
	require.NoError(t, os.Chmod(dir, 0o500))
	defer os.Chmod(dir, 0o700)
	job.runs("post team -m built")
	assert.Contains(t, job.runs("read team --last 1").out, "built")
}

func TestOwnerEndsAGroupOnAllDevices(t *testing.T) {
	t.Parallel()
	home(t)
	ann := newMember(t, runRelay(t).url)
	var notes struct{ Group string }
	require.NoError(t, json.Unmarshal([]byte(ann.runs("group create notes --json").out), &notes))
	ann.runs("device shared on")
	assert.Contains(t, ann.exits(cli.ExitFailed, "group leave notes").errOut, "add --yes")
	ann.job().runs("post notes -m kept")
	ann.runs("group leave notes --yes")
	assert.Contains(t, ann.job().exits(cli.ExitFailed, "post -m lost", notes.Group).errOut, "no longer a member")
}

func TestANameMeansOneGroupOnAllMachines(t *testing.T) {
	t.Parallel()
	home(t)
	phone := newMember(t, runRelay(t).url)
	laptop := phone.otherMachine()
	for _, create := range []*running{phone.start("group", "create", "dup"), laptop.start("group", "create", "dup")} {
		create.wait() // the later one may find the name taken
	}
	list := phone.runs("group list --json").out
	assert.Equal(t, list, laptop.runs("group list --json").out)
	assert.Equal(t, list, phone.job().runs("group list --json").out)
}

func TestANameFollowsTheGroupThatReplacesIt(t *testing.T) {
	t.Parallel()
	home(t)
	phone := newMember(t, runRelay(t).url)
	laptop := phone.otherMachine()
	phone.runs("group create team")
	laptop.runs("post team -m first")
	phone.runs("group leave team --yes")
	phone.runs("group create team")
	laptop.runs("post team -m second")
	assert.Contains(t, phone.runs("read team").out, "second")
	assert.Contains(t, laptop.runs("group list").out, "old-team")
}

func TestPostWithAnEmptiedStateFile(t *testing.T) {
	t.Parallel()
	known := filepath.Join(home(t), "known_relays")
	ann, bob, _ := teamOfTwo(t)
	dir := bob.env["SOTTO_IDENTITY"] + ".state"
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	for _, path := range append(paths, filepath.Join(dir, "STORE")) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		if len(content) == 0 { // a lock
			continue
		}
		require.NoError(t, os.Truncate(path, 0))
		assert.Contains(t, bob.runs("post team -m", filepath.Base(path)).errOut, "warning", path)
		assert.Contains(t, ann.runs("read team --last 1").out, filepath.Base(path))
		bob.exits(cli.ExitFailed, "read team")

		require.NoError(t, os.WriteFile(known, []byte(bob.env["SOTTO_RELAY"]+" "+ann.address), 0o600))
		assert.Contains(t, bob.exits(cli.ExitFailed, "post team -m lost").errOut, ann.address[:8], "the relay's key is checked")
		require.NoError(t, os.Remove(known))

		left, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.Empty(t, left, path)
		require.NoError(t, os.WriteFile(path, content, 0o600))
	}
}

func TestPostWithoutStateRequiresTheRecordedRelayKey(t *testing.T) {
	t.Parallel()
	known := filepath.Join(home(t), "known_relays")
	relay := runRelay(t)
	ann := newMember(t, relay.url)
	ann.runs("group create team")
	dir := ann.env["SOTTO_IDENTITY"] + ".state"
	records, _ := filepath.Glob(filepath.Join(dir, "groups", "*.json"))
	record, err := os.ReadFile(records[0])
	require.NoError(t, err)
	_, other := person(t)
	require.NoError(t, os.WriteFile(records[0], []byte(strings.ReplaceAll(string(record), relay.key, other)), 0o600))
	require.NoError(t, os.Truncate(filepath.Join(dir, "STORE"), 0))
	require.NoError(t, os.Remove(known))
	assert.Contains(t, ann.exits(cli.ExitFailed, "post team -m lost").errOut, other[:8])
}

func TestFirstJoinSaysWhichRelayOtherCommandsUse(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	url := runRelay(t).url
	ann, bob := newMember(t, url), newMember(t, "")
	ann.runs("group create team")
	link := ann.link("--uses 3")
	ann.start("recv", "--follow")
	assert.Regexp(t, "still use your default relay.*sotto use "+url, bob.runs("group join", link).errOut)
	assert.NotContains(t, bob.runs("group join", link).errOut, "default relay")
	assert.NotContains(t, newMember(t, url).runs("group join", link).errOut, "default relay")
}
