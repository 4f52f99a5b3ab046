//go:build long || medium

package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

const (
	windows1251 = "\xcf\xf0\xe8\xe2\xe5\xf2" // Привет
	unmarked    = "h\x00i\x00\n\x00"         // UTF-16 without a byte order mark
)

func TestPostRefusesOtherEncodings(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	for _, how := range []string{"", " -m -", " --quiet"} {
		for _, input := range []string{windows1251 + "\n", "\uFEFF" + windows1251, unmarked} {
			assert.Regexp(t, "line 1: not UTF-8.*iconv", ann.pipes(input, cli.ExitFailed, "post team"+how).errOut)
		}
	}
	assert.Contains(t, ann.pipes("\x1f\x04\x40\x04\x38\x04\n\x00", cli.ExitFailed, "post team").errOut, "iconv")
	assert.Empty(t, ann.newPosts())

	mixed := "one\n\n" + windows1251 + "\ntwo\n"
	assert.Regexp(t, "line 3: not UTF-8.*iconv", ann.pipes(mixed, cli.ExitFailed, "post team").errOut)
	assert.Regexp(t, "line 3: not UTF-8.*iconv", ann.pipes(mixed, cli.ExitFailed, "post team -m -").errOut)
	assert.Regexp(t, "line 1: not UTF-8.*iconv", ann.pipes(windows1251, cli.ExitFailed, "post team --subject Alert").errOut)
	assert.Equal(t, []string{"one", "two", "one\n\ntwo", "Alert"}, ann.newPosts())
}

func TestOneTextIsRefusedWhole(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	for _, input := range []string{"one\n" + windows1251, "one\n" + unmarked} {
		assert.Regexp(t, "line 2: not UTF-8.*iconv", ann.pipes(input, cli.ExitFailed, "send -m -", ann.address).errOut)
	}
	for _, command := range []string{"send -m", "post -m", "post --subject"} {
		failure := ann.exits(cli.ExitFailed, command, "\xff\xfesecret", ann.address).errOut
		assert.Regexp(t, "not UTF-8.*iconv", failure, command)
		assert.NotContains(t, failure, "secret", command)
	}
	assert.Contains(t, ann.pipes("x", cli.ExitUsage, "post team - --name", windows1251).errOut, "iconv")
}

func TestMarkedUTF16IsConverted(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	const input = "\xff\xfe\xe9\x00\r\x00\n\x00"
	ann.pipes(input, 0, "send", ann.address)
	assert.Equal(t, []string{"é"}, postsIn(t, ann.runs("recv --json").out))
}

func TestLiveStreamOutlastsARefusedLine(t *testing.T) {
	t.Parallel()
	ann := ownerOfTeam(t)
	r, w := io.Pipe()
	stream := startWith(t, r, ann.env, "post", "team", "--json")
	write := func(line string) {
		_, err := io.WriteString(w, line+"\n")
		require.NoError(t, err)
	}
	write("a") // shorter than a byte order mark
	stream.wants(&stream.out, "status")
	write(windows1251)
	stream.wants(&stream.errOut, "line 2 is not UTF-8")
	write("b")
	require.NoError(t, w.Close())
	got := stream.exits(cli.ExitFailed)
	assert.Regexp(t, "^(.*status.*\n){2}$", got.out)
	assert.Regexp(t, "line 2: not UTF-8.*iconv", got.errOut)
}

func TestOtherEncodingsInSettingsAndContacts(t *testing.T) {
	t.Parallel()
	dir := home(t)
	require.NoError(t, os.MkdirAll(dir, 0o700))
	_, key := person(t)
	for name, text := range map[string]string{
		"settings": "relay = ws://127.0.0.1:1\nca = /" + windows1251 + ".pem\n",
		"contacts": "bob = " + key + "\n" + windows1251 + " = " + key + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	assert.Zero(t, sotto(t, "use").code)
	listed := sotto(t, "contact", "list")
	assert.Regexp(t, "contacts:2: not UTF-8.*iconv", listed.errOut)
	assert.Contains(t, listed.out, "bob")
}
