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
		"Ann (1a2b3c4d)":       ` "Ann 1a2b3c4d" [name simplified]`,
		"Ánn (1a2b\u200d3c4d)": " \"Ánn 1a2b\u200d3c4d\" [name simplified]",
		"x”: y":                ` "x y" [name simplified]`,
		`x "y": z`:             ` "x y z" [name simplified]`,
		ann.address + ".":      "",
		ann.address:            ` "` + ann.address[:12] + `…"`,
	}
	for name, shown := range changed {
		bob.runs("post team -m hello --as", name)
		assert.Contains(t, ann.runs("read team").out, bob.address[:8]+shown+": hello\n")
	}
	bob.exits(cli.ExitUsage, "post team -m hello --as", "a\x1b[2J")
}

// scotland is a flag, which is written with tag characters.
const scotland = "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f"

func TestNamesInEveryScript(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	for _, name := range []string{
		"Оля", "王小明", "山田\u3000太郎", "علی\u200cرضا", "ד״ר כהן (עבודה)\u200f", "ශ්\u200dරී", "ശ്രീധരന്\u200d", "क्\u200dषमा",
		"สม\u200bชาย", "Νίκος ❤\ufe0f", "Zoe\u0308\u00a0M.", "👨\u200d👩\u200d👧 " + scotland, "5b „Füchse“", `Robert "Bob" Lee`,
	} {
		assert.Empty(t, bob.runs("post team -m hello --as", name).errOut)
		assert.Contains(t, ann.runs("read team").out, bob.address[:8]+` "`+name+`": hello`)
		renamed := ann.runs("group rename team", name)
		assert.Equal(t, `team ("`+strings.ReplaceAll(name, `"`, `\"`)+`"): renamed`+"\n", renamed.out)
		assert.Empty(t, renamed.errOut)
	}

	title := "خانواده\u200cها 👨\u200d👩\u200d👧 " + scotland
	group := ann.runs("group create --json", title).field(t, "group")
	ann.runs("group invite", title, bob.address)
	assert.Equal(t, title+": member\n", bob.runs("group join", group).out)
	bob.job().runs("post -m hello", title)
}

func TestChangedNamesAreReported(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	changed := map[string]string{"Оля\u202eавтор": "Оля автор", "te\u200dam": "te am", "a\nb": "a b", "«Ромашка»": "Ромашка"}
	for typed, used := range changed {
		for _, r := range []result{
			ann.runs("group rename team", typed), bob.runs("post team -m hello --as", typed),
			ann.runs("contact add", typed, ann.address),
		} {
			assert.Contains(t, r.errOut, `is changed to "`+used+`"`)
			assert.NotContains(t, r.out+r.errOut, "\u202e")
		}
	}
	assert.Empty(t, bob.runs("post team -m hello --as", `"bot"`).errOut)
}
