//go:build long || medium

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// ownerOfTeam returns the only member of a group called team, at a relay with the given flags.
func ownerOfTeam(t *testing.T, relayFlags ...string) *member {
	home(t)
	ann := newMember(t, runRelay(t, relayFlags...).url)
	ann.runs("group create team")
	return ann
}

// pipes runs a command with an input.
func (m *member) pipes(input string, code int, line string, args ...string) result {
	m.t.Helper()
	return startWith(m.t, strings.NewReader(input), m.env, append(strings.Fields(line), args...)...).exits(code)
}

// A readLine is a line of read --json.
type readLine struct {
	Type, ID, Text, Path, Error, Resume, Time string
}

func (m *member) reads(args ...string) (lines []readLine) {
	m.t.Helper()
	for text := range strings.Lines(m.runs("read team --json", args...).out) {
		var l readLine
		require.NoError(m.t, json.Unmarshal([]byte(text), &l))
		lines = append(lines, l)
	}
	return lines
}

func (m *member) newPosts() []string { return postsIn(m.t, m.runs("read team --json").out) }

func contentOf(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}

func TestPostTakesWhatProgramsPrint(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	html := strings.Repeat("<b>&</b>", 4000)
	got := ann.pipes("\x1b[31mFAIL\x1b[0m\n10%\r100%\ncafé\n\x1b[0m\n"+html+"\nno break", 0, "post team")
	assert.Equal(t, result{0, "team: messages stored: 5\n", ""}, got)
	ann.pipes("\xff\xfeo\x00k\x00\r\x00\n\x00", 0, "post team")
	ann.pipes("\nline 1\r\n\r\n  line 2\r\n", 0, "post team -m -")
	ann.pipes("body\n", 0, "post team --subject Backup")
	ann.pipes("", 0, "post team --subject Alone")
	ann.runs("post team -m", "\x1b[1mMüller")
	want := []string{"FAIL", "100%", "café", html, "no break", "ok", "line 1\n\n  line 2", "Backup\nbody", "Alone", "Müller"}
	assert.Equal(t, want, ann.newPosts())
}

func TestPostOfBinaryData(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	_, data := large(t, 100_000)
	for _, command := range []string{"post team", "post team -m -", "post team --quiet"} {
		assert.Contains(t, ann.pipes(string(data), cli.ExitFailed, command).errOut, "sotto post GROUP - --name NAME")
	}
	assert.Contains(t, ann.pipes("dump:\n\x01\x02\xff\x03\nend\n", cli.ExitIncomplete, "post team").errOut, "left out: 1")
	ann.pipes("dump:\n\x01\x02\xff\x03\nend\n", cli.ExitIncomplete, "post team -m -")
	assert.Equal(t, []string{"dump:", "end", "dump:\nend"}, ann.newPosts())

	ann.pipes(string(data), 0, "post team -m Core - --name core.gz")
	lines := ann.reads("--dir", t.TempDir())
	require.Len(t, lines, 2)
	assert.Equal(t, []string{"Core", "", "core.gz"}, []string{lines[0].Text, lines[1].Text, filepath.Base(lines[1].Path)})
	assert.True(t, contentOf(t, lines[1].Path) == string(data))
	ann.exits(cli.ExitUsage, "post team -m - -")
}

func TestPostAttachesALongText(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	line := strings.Repeat(`"€`, 8000) // which only JSON makes too long
	report := strings.Repeat(strings.Repeat("x", 999)+"\n", output.MaxLine/1000+2)
	ann.pipes("before\n"+line+"\nafter\n", 0, "post team")
	ann.pipes(report, 0, "post team --subject Report")

	lines := ann.reads("--dir", t.TempDir())
	require.Len(t, lines, 4)
	assert.Equal(t, []string{"before", line[:1000] + "…", "after"}, []string{lines[0].Text, lines[1].Text, lines[2].Text})
	assert.True(t, contentOf(t, lines[1].Path) == line+"\n")
	assert.True(t, contentOf(t, lines[3].Path) == "Report\n"+report)
	assert.Regexp(t, `"message.txt" of \d+ bytes; --dir saves it: Report\n    xxx`, ann.runs("read team --last 1").out)
}

func TestPostSplitsALongTextWithoutFiles(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t, "--limit", "file-ttl=0")
	report := strings.Repeat(strings.Repeat(`"`, 99)+"\n", 400)
	assert.Contains(t, ann.pipes(report, 0, "post team -m -").errOut, "in parts")
	assert.True(t, strings.Join(ann.newPosts(), "\n")+"\n" == report)

	log := "started\n" + strings.Repeat(report, output.MaxLine/len(report)+2) + "failed\n"
	assert.Contains(t, ann.pipes(log, cli.ExitIncomplete, "post team -m - --quiet").errOut, "the middle of a long text was left out")
	arrived := strings.Join(ann.newPosts(), "\n")
	assert.True(t, strings.HasPrefix(arrived, "started\n") && strings.HasSuffix(arrived, "\nfailed"))
	assert.Contains(t, arrived, "\n[The middle is left out.]\n")
	assert.Less(t, len(arrived), 500_000)
}

func TestAlertArrivesWithoutWhatCannotBePosted(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	missing := filepath.Join(t.TempDir(), "backup.log")
	ann.exits(cli.ExitFailed, "post team -m mistyped", missing)
	failure := ann.exits(cli.ExitIncomplete, "post team -q -m crashed", missing, fileWith(t, "x"), t.TempDir()).errOut
	assert.Regexp(t, "backup.log.*is a folder", failure)
	assert.Contains(t, ann.pipes("\x1f\x8b\x08\x00\x03", cli.ExitIncomplete, "post team --subject dumped").errOut, "binary")
	assert.Equal(t, []string{"crashed", "(file)", "dumped"}, ann.newPosts())
}

func TestPostWaitsForAProxyToFindTheRelay(t *testing.T) {
	simulate(t, func(t *testing.T, ann, _ *user) {
		ann.succeeds("group", "create", "team")
		ann.status.Store(http.StatusNotFound)
		post := ann.start("up\n", "post", "team")
		time.Sleep(10 * time.Second)
		ann.status.Store(0)
		assert.Contains(t, post.exits(0).errOut, "404")
	})
}

func TestQuietPost(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	offline := " --relay ws://" + testenv.FreeAddress(t)
	for _, how := range []string{"", " -m -", " --subject Check", " -m Check - --name out.txt"} {
		assert.Equal(t, result{}, ann.pipes("", 0, "post team --quiet"+how+offline), how)
	}
	assert.Equal(t, result{}, ann.runs("post team -q -m", " "))
	assert.Equal(t, result{}, ann.pipes("\x1b[0m\n \n", 0, "post team -q"))
	assert.Equal(t, result{}, ann.pipes("disk full\n", 0, "post team -q"))
	assert.Equal(t, []string{"disk full"}, ann.newPosts())

	assert.Contains(t, ann.pipes("\n", cli.ExitFailed, "post team").errOut, "with --quiet")
	assert.Contains(t, ann.pipes("disk full\n", cli.ExitFailed, "post tema -q").errOut, "no group")
}

func TestTextFromStandardInput(t *testing.T) {
	t.Parallel()
	home(t)
	ann := newMember(t, runRelay(t).url)
	ann.pipes("\x1b[31mcafé\x1b[0m\n", 0, "send -m -", ann.address)
	ann.pipes("a\x1eb\n", 0, "send -m -", ann.address)
	assert.Equal(t, []string{"café", "a\x1eb"}, postsIn(t, ann.runs("recv --json").out))

	ann.pipes("21.5\n", 0, "pub --retain attic -m -")
	assert.Contains(t, ann.runs("sub --count 1 attic").out, "attic: 21.5\n")

	share := startWith(t, strings.NewReader("secret\n"), ann.env, "share", "-m", "-", "--json")
	share.wants(&share.out, "\n")
	var offer struct{ Code string }
	require.NoError(t, json.NewDecoder(strings.NewReader(share.out.String())).Decode(&offer))
	assert.Equal(t, "secret\n", ann.runs("get --yes", offer.Code).out)
	share.exits(0)
}

func TestUnreadInputIsReported(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there can the program tell whether a pipe has ended")
	}
	t.Parallel()
	ann := ownerOfTeam(t)
	dir, env := t.TempDir(), []string{"SOTTO_IDENTITY=" + ann.env["SOTTO_IDENTITY"], "SOTTO_RELAY=" + ann.env["SOTTO_RELAY"]}
	warns := func(waiting string, staysOpen bool, line string) bool {
		r, w, err := os.Pipe()
		require.NoError(t, err)
		defer r.Close()
		defer w.Close()
		fmt.Fprint(w, waiting)
		if !staysOpen {
			w.Close()
		}
		cmd := process(t, dir, env, strings.Fields(line)...)
		cmd.Stdin = r
		require.NoError(t, cmd.Run(), "%s", cmd.Stderr)
		w.Close()
		left, err := io.ReadAll(r)
		require.NoError(t, err)
		assert.Equal(t, waiting, string(left), "a loop around the command keeps its input")
		return strings.Contains(cmd.Stderr.(*bytes.Buffer).String(), "standard input is not read")
	}
	assert.True(t, warns("body\n", false, "post team -m subject --quiet"))
	assert.True(t, warns("", true, "post team -m subject"))
	assert.False(t, warns("", true, "post team -m subject --quiet"))
	assert.False(t, warns("", false, "post team -m subject"))
	assert.True(t, warns("body\n", false, "send -m subject "+ann.address))
	assert.True(t, warns("body\n", false, "post team "+fileWith(t, "x")))
	assert.True(t, warns("body\n", false, "pub topic text"))
}

func TestPostWaitsForTheRelay(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	data := t.TempDir()
	relay := runRelay(t, "--data", data, "--listen", "ws://"+testenv.FreeAddress(t))
	ann := newMember(t, relay.url)
	ann.runs("group create team")
	relay.end()

	in, w := io.Pipe()
	defer w.Close()
	piped := startWith(t, in, ann.env, "post", "team", "--json", "--timeout", "1s")
	fmt.Fprintln(w, "piped")
	single := ann.job().start("post", "team", "-m", "single", "--timeout", "30s")
	piped.wants(&piped.errOut, "retrying")
	single.wants(&single.errOut, "retrying")
	assert.Contains(t, ann.exits(cli.ExitFailed, "post team -m lost --timeout 1500ms").errOut, "--timeout")
	assert.NotContains(t, ann.exits(cli.ExitFailed, "recv --timeout", time.Hour.String()).errOut, "retrying")

	start(t, "serve", "--listen", relay.url, "--data", data)
	piped.wants(&piped.out, "stored")
	single.exits(0)
	assert.ElementsMatch(t, []string{"piped", "single"}, ann.newPosts())
}
