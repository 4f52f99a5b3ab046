//go:build (long || medium) && unix

package main

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
)

func TestAdminFilesOfAKey(t *testing.T) {
	t.Parallel()
	o, identity := newOperator(t), testenv.Identity(t)
	key := identity.Public().String()
	put := func(c *client.Client, options *files.Options) string {
		ref, err := files.Put(t.Context(), c, strings.NewReader("photo"), options)
		require.NoError(t, err)
		return fmt.Sprintf("%x", fileref.IDOf(ref.Token()))
	}

	// The relay begins as a public one, so its first file has no note.
	data := t.TempDir()
	put(fileClient(t, runRelay(t, "--admin", o.socket, "--data", t.TempDir()).url), nil)
	assert.Contains(t, o.run("files", "list", key).errOut, "a public relay does not note")
	assert.Contains(t, o.run("files", "erase", key).errOut, "a public relay does not note")
	o.output("backup", data)

	o = newOperator(t)
	r := runPrivateRelay(t, "--admin", o.socket, "--data", data, "--public-file-links")
	c, err := dial.Connect(t.Context(), r.url, identity, &dial.Options{Configure: func(c *client.Config) {
		c.Token = familyToken
		c.Logger = slog.New(slog.DiscardHandler)
	}})
	require.NoError(t, err)
	defer c.Close()
	attachment, link := put(c, nil), put(c, &files.Options{Link: true})
	require.NoError(t, c.Erase(t.Context())) // which must not let a thief hide its files
	assert.Regexp(t, `\nall +3 .*\nsource:.*\n`+key+` +2 .*\nunknown +1 .*\n$`, o.output("files", "list"))
	listed := o.run("files", "list", "brep:"+key, "--since", "1h")
	assert.Regexp(t, attachment+` +\S+Z +\d+ +stored +`+key, listed.out)
	assert.Regexp(t, link+` +\S+Z +\d+ +public-link +`+key, listed.out)
	assert.Equal(t, listed.out, o.output("files", "list", "--since", "1h"))
	assert.Contains(t, listed.errOut, "1 files have no known uploader")
	assert.Contains(t, o.run("files", "list", key, "--max", "1").errOut, "only 1 of 2")

	for _, args := range [][]string{
		{"erase", key, "--since", ""}, {"erase", key, "--since", "2999-01-01"}, {"erase", link, "--since", "1h"},
		{"erase", key[:40]}, {"erase", ""}, {"erase", "unknown"}, {"erase", "--since", "1h"}, {"list", link},
	} {
		assert.Equal(t, cli.ExitUsage, o.run(append([]string{"files"}, args...)...).code, args)
	}
	bySource := o.run("files", "erase", "source:192.0.2.1")
	assert.NotZero(t, bySource.code)
	assert.Contains(t, bySource.errOut, "does not record addresses")

	assert.Equal(t, "1 files deleted\n", o.output("files", "erase", attachment))
	uploaded := o.object("files", "list", key)["time"].(string)
	erased := o.run("files", "erase", key, "--since", uploaded)
	assert.Equal(t, "1 files deleted\n", erased.out)
	assert.Contains(t, erased.errOut, "1 files have no known uploader")
	assert.Regexp(t, `\nall +1 .*\nsource:.*\nunknown +1 .*\n$`, o.output("files", "list"))
}
