//go:build long || medium

package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// parseOnly returns the value that a command would use for a flag.
func parseOnly(t *testing.T, path []string, flag string, env environment, args ...string) (value any, warnings string, err error) {
	cmd, warnings, err := parse(t, env, slices.Concat(path, args)...)
	if err != nil {
		return nil, warnings, err
	}
	return cmd.Value(flag), warnings, nil
}

func TestNoRepeatedFlagIsDroppedSilently(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	var refused []string
	check := func(path []string, f cli.Flag) {
		name, first, second := f.Name, "31", "47"
		initial, _, err := parseOnly(t, path, name, nil)
		require.NoError(t, err)
		switch initial.(type) {
		case bool:
			first, second = "true", "false"
		case time.Duration:
			first, second = "31s", "47s"
		}
		what, one, two := fmt.Sprint(path, name), "--"+name+"="+first, "--"+name+"="+second
		last, warnings, err := parseOnly(t, path, name, environment{cli.Variable(name): first}, two)
		require.NoError(t, err, what)
		assert.Empty(t, warnings, "%s overrides its variable", what)
		_, warnings, err = parseOnly(t, path, name, nil, two, two)
		assert.NoError(t, err, what)
		assert.Empty(t, warnings, "%s has the same value twice", what)

		switch value, warnings, err := parseOnly(t, path, name, nil, one, two); {
		case err != nil:
			refused = append(refused, name)
			assert.ErrorContains(t, err, "--"+name+" is given more than once", what)
			assert.NotContains(t, err.Error(), second, "it may be a secret")
		case reflect.TypeOf(value).Kind() == reflect.Slice:
			assert.Regexp(t, first+".*"+second, fmt.Sprint(value), what)
			assert.Empty(t, warnings, what)
		default:
			assert.Equal(t, last, value, what)
			assert.Contains(t, warnings, "--"+name+" is given more than once", what)
		}
	}
	eachCommand(func(path []string, command *cli.Command, flags []cli.Flag) {
		for _, f := range flags {
			if command.Action != nil {
				check(path, f)
			}
		}
	})
	unrepeatable := []string{
		"after", "audit", "audit-log-path", "config", "contacts", "files", "from", "jwks", "known-relays", "mesh-allow", "message",
		"subject", "wake-url",
	}
	assert.ElementsMatch(t, unrepeatable, slices.Compact(slices.Sorted(slices.Values(refused))))

	_, warnings, err := parseOnly(t, []string{"serve"}, "limit", nil, "--limit", "a-b=1,c=2", "--limit", "A_B=3")
	require.NoError(t, err)
	assert.Contains(t, warnings, "--limit a-b is given more than once")
}

func TestRepeatableFlagSources(t *testing.T) {
	t.Parallel()
	config := writeSettings(t, "tokens = a\ntokens = b,c")
	for want, c := range map[string]struct {
		env  environment
		args []string
	}{
		"[a b,c]": {}, "[d]": {env: environment{"SOTTO_TOKENS": "d"}}, "[]": {env: environment{"SOTTO_TOKENS": ""}}, "[e]": {args: []string{"--tokens", "e"}},
	} {
		got, err := serveFlag(t, "tokens", c.env, append(c.args, "--config", config)...)
		require.NoError(t, err)
		assert.Equal(t, want, fmt.Sprint(got))
	}
	assert.Contains(t, sottoIn(t, "", environment{"SOTTO_TOKENS": ""}, "serve", "--port", "0").errOut, "--tokens is empty")
}

func TestFlagIsNotTakenForAValue(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"--data", "--tokens=file"}, {"--audit", "--require-v2"}, {"--origin", "--json-require-proof"}} {
		_, err := serveFlag(t, "data", nil, args...)
		assert.ErrorContains(t, err, "the value is missing", args)
	}
	text, _, err := parseOnly(t, []string{"pub"}, "message", nil, "-m", "--retain")
	require.NoError(t, err)
	assert.Equal(t, "--retain", text)
}

func TestEnvironment(t *testing.T) {
	t.Parallel()
	home(t)
	env := environment{"SOTTO_LOG_LEVEL": "loud", "SOTTO_LIMIT": "brep-rate=1,brep-rat=2"}
	r := sottoIn(t, "", env, "serve")
	assert.Equal(t, cli.ExitUsage, r.code)
	assert.Contains(t, r.errOut, `not "loud"`)

	r = sottoIn(t, "", env, "serve", "--log-level", "info")
	assert.Contains(t, r.errOut, "nearest is brep-rate", "the flag wins, and a list has commas")

	bad := maps.Clone(env)
	bad["SOTTO_DRAIN"] = "soon"
	r = sottoIn(t, "", bad, "serve")
	assert.Equal(t, cli.ExitUsage, r.code)
	assert.Contains(t, r.errOut, "SOTTO_DRAIN")
}

// serveFlag returns the value that serve would use for a flag.
func serveFlag(t *testing.T, name string, env environment, args ...string) (any, error) {
	cmd, _, err := parse(t, env, append([]string{"serve"}, args...)...)
	if err != nil {
		return nil, err
	}
	return cmd.Value(name), cmd.ConfigError()
}

func TestSettingSpellings(t *testing.T) {
	dir := t.TempDir()
	setUserDirs(t, dir)
	for _, c := range []struct {
		flag   string
		want   any
		values []string
	}{
		{"data", "state", []string{`"state"`, "'state' # it's here", "state # note", "“state”", "\u00a0state\u200b"}},
		{"data", dir + "/state", []string{"~/state", `"~/state"`, "$HOME/state"}},
		{"data", "a # b, c", []string{`"a # b, c"`}},
		{"demo", true, []string{"yes", "ON # note", `"true"`}},
		{"allow-cleartext", false, []string{"no", "Off"}},
		{"drain", 7 * 24 * time.Hour, []string{"7d", "1 week"}},
		{"log-level", "warn", []string{"WARN"}},
		{"peer", []string{"ws://a#k", "ws://b"}, []string{"ws://a#k, ws://b # x, y", `"ws://a#k,ws://b"`, `["ws://a#k", "ws://b"]`, "[ws://a#k, ws://b]", "'ws://a#k', 'ws://b',"}},
		{"limit", []string{"a=1,000", "b=2"}, []string{"a=1,000,b=2"}},
		{"listen", []string{"ws://a:1?page=x,y", "[::1]:2"}, []string{"ws://a:1?page=x,y,[::1]:2"}},
		{"origin", []string{"[::1]"}, []string{"[::1]"}},
	} {
		variable := "SOTTO_" + strings.ToUpper(strings.ReplaceAll(c.flag, "-", "_"))
		for _, value := range c.values {
			got, err := serveFlag(t, c.flag, environment{variable: value})
			assert.NoError(t, err)
			assert.Equal(t, c.want, got, value)
			for _, name := range []string{c.flag, "--" + c.flag, variable} {
				got, err := serveFlag(t, c.flag, nil, "--config", writeSettings(t, name+" = "+value))
				assert.NoError(t, err)
				assert.Equal(t, c.want, got, value)
			}
		}
	}
	for _, value := range []string{`"state`, `state"`, `"a" b`, `""`, "# none", "state ; note", "state // note", "state# note", "state;", "= state", "~bob/state", "$STATE"} {
		_, err := serveFlag(t, "data", nil, "--config", writeSettings(t, "demo\ndata = "+value))
		assert.ErrorContains(t, err, "sotto.conf:2: ", value)
	}
}

func TestLiteralPathsStayInUse(t *testing.T) {
	needsUnix(t, "file names with quotes")
	setUserDirs(t, t.TempDir())
	home(t)
	t.Chdir(t.TempDir())
	first := runRelay(t, "--data", "old")
	require.Zero(t, first.end())
	require.NoError(t, os.Mkdir("~", 0o700))
	for _, literal := range []string{`"state"`, "state # note", "~/state", "$STATE"} {
		require.NoError(t, os.Rename("old", literal))
		r := runRelayIn(t, nil, "--config", writeSettings(t, "data = "+literal))
		require.Zero(t, r.end())
		assert.Equal(t, first.key, r.key)
		assert.Contains(t, r.errOut.String(), "using the literal path")
		id := sottoIn(t, "", environment{"SOTTO_IDENTITY": literal + "/identity"}, "id")
		assert.Contains(t, id.out, first.key)
		assert.Contains(t, id.errOut, "using the literal path")
		require.NoError(t, os.Rename(literal, "old"))
	}
	require.NoError(t, os.Mkdir(`"old"`, 0o700))
	assert.Equal(t, first.key, runRelay(t, "--data", `"old"`).key, "an empty literal directory is ignored")
}

// resave rewrites a file with a comment, indentation, CRLF and no final newline, in UTF-16.
func resave(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	saved := []byte{0xff, 0xfe}
	for _, r := range strings.ReplaceAll("# note\n\n"+strings.TrimSpace(string(text)), "\n", " \r\n\u00a0") {
		saved = append(saved, byte(r), byte(r>>8))
	}
	require.NoError(t, os.WriteFile(file, saved, 0o600))
	return file
}

func TestFilesSavedByEditors(t *testing.T) {
	t.Parallel()
	home(t)
	identity, key := person(t)
	cert := newCert(t, t.TempDir(), "relay", time.Hour)
	resave(t, cert.cert)
	resave(t, cert.key)
	keys := resave(t, writeSettings(t, "0x"+strings.ToUpper(key)+" # me"))
	r := runRelay(t, "--listen", "wss://127.0.0.1:0"+cert.params(), "--contacts", keys, "--mesh-allow", keys,
		"--config", resave(t, writeSettings(t, "identity = "+resave(t, identity))))
	assert.Equal(t, key, r.key)
	roomKey := filepath.Join(t.TempDir(), "key")
	require.Zero(t, sotto(t, "chat", "room", "--relay", r.ready.Listeners[0].URL, "--new-key", roomKey).code)
	got := sotto(t, "chat", "help", "--relay", strings.Replace(r.url, "wss", "https", 1), "--ca", cert.cert,
		"--key", resave(t, roomKey), "--known-relays", resave(t, writeSettings(t, r.url+" "+key)))
	assert.Contains(t, got.errOut, "in the room help")
	assert.NotContains(t, got.errOut, "first contact")
}

func TestRecipientAndRelaySpellings(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	key, err := account.ParseKey(to)
	require.NoError(t, err)
	host := strings.Trim(strings.TrimPrefix(r.url, "ws://"), "/")
	link := "http://" + host + "/demo/#add=" + crypto.Pairing{Key: key, Host: host, Path: "/brep"}.String()
	assert.Zero(t, sotto(t, "send", "-m", `"one" # 1`, link).code)
	assert.Zero(t, sotto(t, "send", "-m", "two", "--relay", host, "--until", "Stored", strings.ToUpper(to)).code)
	assert.Regexp(t, `: "one" # 1\n.*: two\n`, sotto(t, "recv", "--identity", bob, "--relay", r.url, "--max-file", "1MB", idle).out)

	wrongPin := writeSettings(t, "ws://"+host+" "+to+"\n")
	for _, relay := range []string{"ws://" + host + "/", "HTTP://" + host, host} {
		got := sotto(t, "send", "-m", "hi", "--relay", relay, "--known-relays", wrongPin, to)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Contains(t, got.errOut, "but had "+to)
	}
}

func TestWithoutConfigDirectory(t *testing.T) {
	t.Parallel()
	home(t)
	relay := runRelay(t)
	for name, userConfigDir := range map[string]func() (string, error){
		"unset":           func() (string, error) { return "", errors.New("$HOME is not defined") },
		"not a directory": func() (string, error) { return os.DevNull, nil },
	} {
		t.Run(name, func(t *testing.T) {
			file, address := person(t)
			setHome(t, userConfigDir)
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
			require.FileExists(t, file+".known_relays")

			home(t)
			require.Empty(t, sottoIn(t, "", env, "pub", "topic", "text").errOut, "the relay stays known")
		})
	}
}

func TestUnusedFilesAreNotCreated(t *testing.T) {
	t.Parallel()
	config := home(t)
	ready := filepath.Join(t.TempDir(), "ready")
	start(t, "serve", "--memory", "--listen", "ws://127.0.0.1:0", "--ready", ready)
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
	require.NoFileExists(t, file+".known_relays")
}

func TestUnusedVariablesAreIgnored(t *testing.T) {
	t.Parallel()
	home(t)
	url := runRelay(t).url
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
	require.Equal(t, cli.ExitUsage, sottoIn(t, "", environment{"SOTTO_TIMEOUT": "soon"}, "id", "--pairing").code)

	for _, c := range []struct {
		env  environment
		args []string
	}{
		{environment{"SOTTO_PORT": "tcp://127.0.0.1:8080", "SOTTO_LISTEN": "ws://127.0.0.1:0"}, nil},
		{environment{"SOTTO_PORT": "8080"}, []string{"--listen", "ws://127.0.0.1:0"}},
		{environment{"SOTTO_LISTEN": "nonsense"}, []string{"--port", "0"}},
	} {
		ready := filepath.Join(t.TempDir(), "ready")
		relay := startIn(t, c.env, append([]string{"serve", "--memory", "--ready", ready}, c.args...)...)
		awaitReady(t, ready)
		require.Zero(t, relay.end())
	}
}
