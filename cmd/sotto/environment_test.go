package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWithoutConfigDirectory(t *testing.T) {
	home(t)
	relay := serve(t)
	for name, dir := range map[string]string{"unset": "", "not a directory": os.DevNull} {
		t.Run(name, func(t *testing.T) {
			file, address := person(t)
			t.Setenv("HOME", dir)
			t.Setenv("XDG_CONFIG_HOME", dir)
			env := environment{"SOTTO_RELAY": relay.url, "SOTTO_IDENTITY": file}
			var firstContacts int
			for _, args := range [][]string{
				{"id"}, {"id", "--pairing"}, {"send", "--state", "-m", "hello", address}, {"pub", "topic", "text"},
				{"recv", "--idle", "50ms"}, {"block", address}, {"unblock", address},
				{"mesh", "peers"}, {"doctor", relay.url},
			} {
				got := sottoIn(t, "", env, args...)
				require.Zero(t, got.code, "%v: %s", args, got.errOut)
				firstContacts += strings.Count(got.errOut, "first contact")
			}
			require.Equal(t, 1, firstContacts)
			require.FileExists(t, file+knownSuffix)

			home(t)
			require.Empty(t, sottoIn(t, "", env, "pub", "topic", "text").errOut, "the relay stays known")
		})
	}
}

func TestUnusedFilesAreNotCreated(t *testing.T) {
	config := home(t)
	ready := filepath.Join(t.TempDir(), "ready")
	start(t, "serve", "--listen", "ws://127.0.0.1:0", "--ready", ready)
	relay := awaitReady(t, ready)
	file, _ := person(t)
	url := relay.Listeners[0].URL
	for _, args := range [][]string{
		{"recv", "--idle", "50ms", "--identity", file, "--relay-key", relay.Key}, {"mesh", "peers"}, {"doctor", url},
	} {
		got := sottoIn(t, "", environment{"SOTTO_RELAY": url}, args...)
		require.Zero(t, got.code, "%v: %s", args, got.errOut)
		require.NoDirExists(t, config, args)
	}
	require.NoFileExists(t, file+knownSuffix)
}

func TestUnusedVariablesAreIgnored(t *testing.T) {
	home(t)
	url := serve(t).url
	for _, c := range []struct {
		env  environment
		args []string
	}{
		{environment{"SOTTO_TIMEOUT": "soon", "SOTTO_STATE": "perhaps", "SOTTO_CA": `"open`}, []string{"id"}},
		{environment{"SOTTO_CA": "for-another-relay.pem", "SOTTO_DRAIN": "soon", "SOTTO_COUNT": "x"}, []string{"pub", "--relay", url, "topic", "text"}},
		{environment{"SOTTO_MESSAGE": "text"}, []string{"pub", "--relay", url, "--clear-retained", "topic"}},
		{environment{"SOTTO_CA": "ca.pem", "SOTTO_RELAY_KEY": "x"}, []string{"bench", "--local", "--pairs", "1", "--count", "1"}},
	} {
		got := sottoIn(t, "", c.env, c.args...)
		require.Zero(t, got.code, "%v: %s", c.args, got.errOut)
	}
	require.Equal(t, exitUsage, sottoIn(t, "", environment{"SOTTO_TIMEOUT": "soon"}, "id", "--pairing").code)

	for _, c := range []struct {
		env  environment
		args []string
	}{
		{environment{"SOTTO_PORT": "tcp://127.0.0.1:8080", "SOTTO_LISTEN": "ws://127.0.0.1:0"}, nil},
		{environment{"SOTTO_PORT": "8080"}, []string{"--listen", "ws://127.0.0.1:0"}},
		{environment{"SOTTO_LISTEN": "nonsense"}, []string{"--port", "0"}},
	} {
		ready := filepath.Join(t.TempDir(), "ready")
		relay := startIn(t, c.env, append([]string{"serve", "--ready", ready}, c.args...)...)
		awaitReady(t, ready)
		require.Zero(t, relay.end())
	}
}
