//go:build long || medium

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

// field returns a string of the JSON object that a command has printed.
func (r result) field(t *testing.T, name string) string {
	t.Helper()
	var fields map[string]any
	require.NoError(t, json.Unmarshal([]byte(r.out), &fields))
	require.IsType(t, "", fields[name], r.out)
	return fields[name].(string)
}

func TestTitlesAsTyped(t *testing.T) {
	t.Parallel()
	home(t)
	url := runRelay(t).url
	ann, bob := newMember(t, url), newMember(t, url)
	for _, title := range []string{"#ops", "prod: alerts", strings.Repeat("é", 127)} {
		group := ann.runs("group create --json", title).field(t, "group")
		ann.runs("group invite", title)
		ann.runs("group invite", title, bob.address)
		assert.Equal(t, title+": member\n", bob.runs("group join", group).out)
		bob.job().runs("post -m hello", title)
		assert.Contains(t, ann.otherMachine().runs("read", title).out, "hello")
		assert.Contains(t, bob.otherMachine().runs("group list").out, title+": member\n")
	}
	for _, title := range []string{"a\x1b[2J", "-x", ann.address + "/" + strings.Repeat("0", 32), strings.Repeat("x", 256)} {
		ann.exits(cli.ExitUsage, "group create --", title)
	}
}

func TestMemberNamesAsTyped(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	pod := "backup-" + strings.Repeat("x", 240) + "-7d9f8"
	for _, name := range []string{"deploy[bot]", "3f4e8a9b2c1d", pod, `CORP\ci (nightly)`} {
		bob.job().runs("post team -m hello --as", name)
		shown := bob.address[:8] + ` "` + name + `": `
		assert.Contains(t, ann.runs("read team").out, shown+"hello\n")
		assert.Contains(t, ann.runs("group members team").out, shown+"member\n")
	}
	changed := map[string]string{
		"Ann (1a2b3c4d)": ` "Ann 1a2b3c4d"`, "x”: y": ` "x y"`, ann.address + ".": "", ann.address: ` "` + ann.address[:12] + `…"`,
	}
	for name, shown := range changed {
		bob.runs("post team -m hello --as", name)
		assert.Contains(t, ann.runs("read team").out, bob.address[:8]+shown+": hello\n")
	}
	bob.exits(cli.ExitUsage, "post team -m hello --as", "a\x1b[2J")
}
