package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/transport"
)

// succeeds runs a command that must not fail.
func succeeds(t *testing.T, env environment, args ...string) result {
	t.Helper()
	got := sottoIn(t, "", env, args...)
	require.Zero(t, got.code, "%v: %s", args, got.errOut)
	return got
}

func writeConfig(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func TestUse(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "settings")
	const token = "sotto_0123456789abcdef0123456789abcdef"
	cert := newCert(t, t.TempDir(), "relay #1", time.Hour)
	plain := newCert(t, t.TempDir(), "relay", time.Hour)
	require.NoError(t, os.Rename(cert.key, plain.key))
	writeConfig(t, plain.cert, textOf(t, cert.cert))
	r, other := runRelay(t, "--listen", "wss://127.0.0.1:0"+plain.params(), "--tokens", fileWith(t, token)), runRelay(t)
	env := environment{"SOTTO_TOKEN": token}

	assert.Contains(t, succeeds(t, nil, "use").out, "ws://127.0.0.1:8080 (the default")
	assert.Contains(t, sotto(t, "use", r.url, "--ca", cert.cert).errOut, "requires credentials")
	assert.Contains(t, sottoIn(t, "", env, "use", r.url, "--ca", cert.cert, "--relay-key", other.key).errOut, "has the key "+r.key)
	assert.NoFileExists(t, file)

	writeConfig(t, file, "# mine\ncolour = red\nRELAY: "+other.url+" # home\n")
	got := succeeds(t, nil, "use", r.url+"?access_token="+token, "--ca", cert.cert, "--relay-key", r.key)
	assert.Equal(t, r.url+" (remembered in "+file+")\n", got.out)
	assert.Contains(t, got.errOut, file+":3: unknown setting")
	assert.Equal(t, "version = 1\n# mine\ncolour = red\nrelay = "+r.url+" # home\nrelay-key = "+r.key+"\nca = \""+cert.cert+"\"\n", textOf(t, file))

	pairing := strings.Fields(succeeds(t, env, "id", "--pairing").out)
	assert.NotContains(t, succeeds(t, env, "send", pairing[len(pairing)-1], "-m", "hi").errOut, "first contact", "it gets the token and the CA")
	got = succeeds(t, env, "doctor")
	assert.Contains(t, got.out, r.key)
	assert.Contains(t, got.errOut, file+":3: unknown setting")
	overridden := environment{"SOTTO_RELAY": other.url}
	assert.Contains(t, succeeds(t, overridden, "pub", "a", "b").errOut, "first contact with "+other.url)
	assert.JSONEq(t, `{"relay":"`+other.url+`","source":"environment"}`, succeeds(t, overridden, "use", "--json").out)

	writeConfig(t, file, "relay = "+other.url+"\nrelay-key = "+r.key)
	assert.Contains(t, sotto(t, "recv").errOut, "not the one in "+file)
	other.end()
	assert.Contains(t, sotto(t, "recv").errOut, "is the relay setting in "+file+" right?")
	assert.Contains(t, succeeds(t, nil, "use", "--forget").out, "(the default")
	assert.Equal(t, "version = 1\n", textOf(t, file))
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	file, r := filepath.Join(home(t), "settings"), runRelay(t)
	writeConfig(t, file, "relay = "+r.url+"\ntoken = abc")
	assert.Contains(t, succeeds(t, nil, "pub", "a", "b").errOut, file+":2: tokens and headers are not stored")
	for _, c := range []struct{ text, want string }{
		{"\nrelay = ftp://127.0.0.1", ":2: relay: unsupported URL scheme"},
		{"relay = " + r.url + "\nrelay = " + r.url + "/b", ":2: relay is already set"},
		{"relay = # none", ":1: relay has no value"},
		{"version = 2\nrelay = " + r.url, ":1: this release reads only version 1"},
	} {
		writeConfig(t, file, c.text)
		assert.Contains(t, sotto(t, "pub", "a", "b").errOut, file+c.want)
		succeeds(t, nil, "pub", "a", "b", "--relay", r.url)
	}
	before := textOf(t, file)
	assert.Equal(t, cli.ExitFailed, sotto(t, "use", r.url).code)
	assert.Equal(t, before, textOf(t, file), "a newer file is not rewritten")
}

func TestUnreachableDefaultRelaySuggestsUse(t *testing.T) {
	t.Parallel()
	home(t)
	refused := func(context.Context) (transport.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	}
	got := startDialing(t.Context(), t, refused, strings.NewReader(""), nil, "recv").exits(cli.ExitFailed)
	assert.Contains(t, got.errOut, "no relay was chosen, so choose one with sotto use URL")
}
