//go:build (long || medium) && unix

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func sentLinksFile(t *testing.T) string {
	path, err := newConsole(t, nil, nil, nil, nil).ConfigFile("links")
	require.NoError(t, err)
	return path
}

func TestSentLinksAreListedAndRevoked(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		path := fileWith(t, "text")
		assert.Contains(t, ann.succeeds("share", "--list").errOut, "no links")
		assert.Contains(t, ann.fails("share", "--link", "some text").errOut, "pipe it into sotto share --link -")
		ann.link(path, "--expire", "1m", "--name", "brief")
		byID, byLink, once := ann.link(path, "--name", "a #1=&.txt"), ann.link(path), ann.link(path, "--once")
		time.Sleep(2 * time.Minute)

		list := ann.succeeds("share", "--list").out
		require.Regexp(t, `^[0-9a-f]{16}: a #1=&.txt \(4 B.*\) at ws://127.0.0.1:8080, until .*\n.*\n.*\n$`, list)
		assert.Contains(t, ann.succeeds("share", "--list", "--json").out, `"id":"`+list[:16])
		info, err := os.Stat(sentLinksFile(t))
		require.NoError(t, err)
		assert.Equal(t, os.FileMode(0o600), info.Mode().Perm())

		ann.succeeds("share", "--revoke", list[:16])
		ann.succeeds("share", "--revoke", "> Here: <"+byLink+">.")
		for _, link := range []string{byID, byLink} {
			assert.Contains(t, bob.fails("get", link, "--yes").errOut, "no longer has the file")
		}
		bob.succeeds("get", once, "--yes")
		ann.succeeds("share", "--revoke", once)

		ann.link(path)
		stored, err := os.ReadFile(sentLinksFile(t))
		require.NoError(t, err)
		lost := strings.Repeat("1", 32) // as if the relay had lost the file
		require.NoError(t, os.WriteFile(sentLinksFile(t), regexp.MustCompile(`code=\w+`).ReplaceAll(stored, []byte("code="+lost)), 0o600))
		assert.Contains(t, ann.fails("share", "--revoke", lost).errOut, "already stopped working")
		stored, err = os.ReadFile(sentLinksFile(t))
		require.NoError(t, err)
		assert.Equal(t, "version = 1\n", string(stored))
	})
}

func TestSharingNeedsNoList(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, _ *user, _ func() int) {
		share := func(warning string) {
			shared := ann.succeeds("share", "--link", fileWith(t, "text"))
			assert.Regexp(t, "save its code.*"+warning, shared.errOut)
			ann.succeeds(strings.Fields(revokeCommand.FindStringSubmatch(shared.errOut)[1])...)
		}
		ann.link(fileWith(t, "text"))
		stored, err := os.ReadFile(sentLinksFile(t))
		require.NoError(t, err)
		_, line, _ := strings.Cut(string(stored), "\n")
		for content, warning := range map[string]string{"version = 2\n": "upgrade sotto", strings.Repeat(line, 10_000): "10000 links"} {
			require.NoError(t, os.WriteFile(sentLinksFile(t), []byte(content), 0o600))
			share(warning)
			after, err := os.ReadFile(sentLinksFile(t))
			require.NoError(t, err)
			assert.True(t, content == string(after), "the file is unchanged")
		}
		setHome(t, func() (string, error) { return "", errors.New("no HOME") })
		share("no HOME")
	})
}

func TestPastedLinksOnStandardInput(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		link, other := ann.link(fileWith(t, "text")), ann.link(fileWith(t, "other"))
		mail := fmt.Sprintf("Ann wrote:\r\n\r\n> See %s\r\n> %s\r\n> %s and more\r\n", link[:20], link[20:100], link[100:])
		assert.Equal(t, "text", bob.start(mail+"y\n", "get", "--stdout").exits(0).out)
		assert.Contains(t, bob.start(mail+other, "get", "--yes").exits(cli.ExitUsage).errOut, "several different links")
		assert.Contains(t, bob.succeeds("get", link, "folder", "--yes").errOut, "use --dir")

		stdin, producer := silence(t)
		get := bob.startReading(stdin, "get", "--yes", "--stdout")
		_, _ = producer.Write([]byte(mail))
		assert.Equal(t, "text", get.exits(0).out, "although the input stays open")
	})
}

func TestLinkOfAnotherKindNamesItsCommand(t *testing.T) {
	t.Parallel()
	home(t)
	b, err := os.ReadFile("../../internal/pasted/testdata/cases.json")
	require.NoError(t, err)
	var cases []struct{ Name, Want, Text string }
	require.NoError(t, json.Unmarshal(b, &cases))
	texts := make(map[string]string)
	for _, c := range cases {
		if strings.HasPrefix(c.Name, "Safe Links") && texts[c.Want] == "" {
			texts[c.Want] = c.Text
		}
	}
	for _, c := range []struct{ command, kind, want string }{
		{"get", "invitation", "sotto group join"},
		{"get", "pairing", "sotto contact add"},
		{"get --timeout", "file", "timeout"},
		{"group join", "file", "sotto get"},
		{"group join", "pairing", "sotto contact add"},
		{"group revoke team", "file", "sotto share --revoke"},
		{"share --revoke", "invitation", "sotto group revoke"},
		{"share", "invitation", "sotto group join"},
		{"recv", "invitation", "sotto group join"},
		{"pair", "file", "sotto get"},
		{"device join", "invitation", "sotto group join"},
		{"contact add ann", "invitation", "sotto group join"},
		{"send -m hello", "file", "sotto get"},
		{"", "invitation", "sotto group join"},
	} {
		got := sotto(t, append(strings.Fields(c.command), texts[c.kind])...)
		assert.Equal(t, cli.ExitUsage, got.code, c)
		assert.Contains(t, got.errOut, c.want, c)
		assert.NotRegexp(t, `[\w-]{40}`, got.errOut, c)
	}
}

func TestLinksOfSeveralProcesses(t *testing.T) {
	t.Parallel()
	relay, ann, bob := runRelay(t, "--file-links", "--log-level", "debug"), t.TempDir(), t.TempDir()
	path := filepath.Join(ann, "report")
	require.NoError(t, os.WriteFile(path, []byte("text"), 0o600))
	links := make([]bytes.Buffer, 4)
	var waits []func() error
	for i := range links {
		share := process(t, ann, nil, "share", "--link", path, "--relay", relay.url)
		share.Stdout = &links[i]
		require.NoError(t, share.Start())
		waits = append(waits, share.Wait)
	}
	for _, wait := range waits {
		require.NoError(t, wait())
	}
	list, err := process(t, ann, nil, "share", "--list").Output()
	require.NoError(t, err)
	assert.Equal(t, len(links), bytes.Count(list, []byte("\n")))

	link := strings.TrimSpace(links[0].String())
	require.Error(t, process(t, bob, nil, "share", "--revoke", link, "--relay", relay.url).Run(), "a link alone erases nothing")
	text, err := process(t, bob, nil, "get", "--yes", "--stdout", "http://127.0.0.1:1/?url="+url.QueryEscape(link)+"&x=1").Output()
	require.NoError(t, err)
	assert.Equal(t, "text", string(text))
	require.NoError(t, process(t, ann, nil, "share", "--revoke", link).Run(), "the list has its relay")

	page, err := http.Get(strings.Replace(link, "#", "%23", 1))
	require.NoError(t, err)
	defer page.Body.Close()
	assert.Equal(t, http.StatusOK, page.StatusCode)
	assert.Equal(t, link, page.Request.URL.String())
	assert.NotContains(t, relay.errOut.String(), link[len(link)-100:])
}

func TestPastedLinkAfterADash(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	link := ann.runs("share --link", fileWith(t, "notes")).out
	assert.Equal(t, "notes", ann.runs("get --stdout --yes", "-----Original Message-----\n"+link).out)
	assert.Contains(t, ann.runs("group revoke team", "- "+ann.link(""), "--json").out, "ended")
}
