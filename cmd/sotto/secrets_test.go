//go:build long || medium

package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/transport/certs"
)

// A sampleSecret has a part that no output may have, in either case.
type sampleSecret struct {
	kind, text, part string
	isFormless       bool // it cannot be told from the name of something that is to be created
}

func sampleSecrets(t *testing.T) []sampleSecret {
	const key = "sotto-recovery-v1-8559a3a5-d3e8e45b-e3a49d27-5bd8efa5-91fe2c9b-a827fbd9-5f8f1281-17230a31-165e9d00"
	const random = "q7Zk3VbN9xTw/2LmC8rYd5HfJ1sGp4Ae6UoKi0XnBvM="
	id, err := crypto.ParseRecoveryKey(key)
	require.NoError(t, err)
	encoded := base64.StdEncoding.EncodeToString([]byte(crypto.FormatIdentity(id)))
	return []sampleSecret{
		{"identity", crypto.FormatIdentity(id), "a827fbd9", false},
		{"identity in base64", encoded, encoded[180:190], false},
		{"recovery key", key, "a827fbd9", false},
		{"note", "Recovery key: " + key + "\nhttps://relay.invalid/", "a827fbd9", false},
		{"typed key", strings.NewReplacer("-", " ", "0", "O", "1", "l").Replace(key[18:]), "a827fbd9", false},
		{"token", "sotto_0a1b2c3d4e5f60718293a4b5c6d7e8f9", "4e5f60718293", false},
		{"JWT", "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.q7Zk3VbN9xTw2LmC8rYd", random[:10], false},
		{"webhook secret", "whsec_" + random, random[:10], false},
		{"PEM", "-----BEGIN PRIVATE KEY-----\n" + random + "\n-----END PRIVATE KEY-----\n", random[:10], false},
		{"hexadecimal", "0a1b2c3d4e5f60718293a4b5c6d7e8f9", "4e5f60718293", true},
		{"base64", random, random[:10], true},
	}
}

func (s sampleSecret) isIn(output string) bool {
	return strings.Contains(strings.ToLower(output), strings.ToLower(s.part))
}

// secretFlags returns the names of a command's flags for secrets and files.
func secretFlags(t *testing.T, path []string, flags []cli.Flag) (names []string) {
	help := sotto(t, append(path, "--help")...).out
	cmd, _, err := parse(t, nil, path...)
	require.NoError(t, err)
	for _, f := range flags {
		switch cmd.Value(f.Name).(type) {
		case cli.Setting, []cli.Setting:
			names = append(names, f.Name)
		default:
			if regexp.MustCompile(`--` + f.Name + `(, -\S+)? (FILE|TOKEN|SECRET|KEY|HEX)\b`).MatchString(help) {
				names = append(names, f.Name)
			}
		}
	}
	return names
}

// plausibleArguments returns what takes a command past the checks of its usage.
func plausibleArguments(command *cli.Command, relay *running) (args []string) {
	required, _, _ := strings.Cut(strings.ReplaceAll(command.ArgsUsage, "[URL]", "URL"), "[")
	for _, placeholder := range strings.Fields(required) {
		switch strings.TrimSuffix(placeholder, "…") {
		case "TO", "KEY":
			args = append(args, relay.key)
		case "URL":
			args = append(args, relay.url)
		case "CODE":
			args = append(args, "4821-harbor-corn")
		default:
			args = append(args, "team")
		}
	}
	return args
}

func TestNoFlagOrVariablePrintsASecret(t *testing.T) {
	testenv.Long(t)
	t.Chdir(t.TempDir())
	home(t)
	relay := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--limits", "off", "--log-level", "debug")
	config := fileWith(t, "")
	secrets := sampleSecrets(t)
	check := func(s sampleSecret, env environment, args ...string) {
		env["SOTTO_RELAY"], env["SOTTO_LISTEN"] = relay.url, "ws://127.0.0.1:0"
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond) // for those that run until they are interrupted
		defer cancel()
		var output syncBuffer
		cli.Run(ctx, program, newConsole(t, strings.NewReader("text"), &output, &output, env), append([]string{"sotto"}, args...))
		created, _ := os.ReadDir(".")
		for _, file := range created {
			assert.True(t, s.isFormless, "%s: %q has created %q", s.kind, args, file.Name())
			require.NoError(t, os.RemoveAll(file.Name()))
		}
		if s.isIn(output.String()) && len(created) == 0 {
			t.Errorf("%s: %q with %q prints:\n%s", s.kind, args, env, &output)
		}
	}
	var covered []string
	turn := 0
	eachCommand(func(path []string, command *cli.Command, flags []cli.Flag) {
		if command.Action == nil || command.Name == "recovery-key" { // whose job is to print one
			return
		}
		args := slices.Clip(slices.Concat(path, plausibleArguments(command, relay)))
		names := secretFlags(t, path, flags)
		chosen := secrets
		hasNewFlag := slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(covered, name) })
		if !hasNewFlag && testenv.Quick() { // commands that only share flags take turns
			turn++
			chosen = []sampleSecret{secrets[turn%len(secrets)]}
		}
		covered = append(covered, names...)
		for _, s := range chosen {
			for _, name := range names {
				check(s, environment{}, append(args, "--"+name, s.text)...)
				check(s, environment{cli.Variable(name): s.text}, args...)
				if slices.Contains(names, "config") {
					require.NoError(t, os.WriteFile(config, []byte(name+" = "+s.text), 0o600))
					check(s, environment{"SOTTO_CONFIG": config}, args...)
					check(s, environment{}, append(args, "--"+name, fileWith(t, s.text+"\nand more"))...)
				}
			}
			if slices.Contains(names, "identity") && command.Name != "serve" {
				check(s, environment{"SOTTO_IDENTITY_KEY": s.text}, args...)
			}
		}
	})
	assert.Subset(t, covered, []string{"identity", "token", "header", "tokens", "jwt-secret", "tls-key", "key", "wake-secret-file"})
	for _, s := range secrets {
		assert.False(t, s.isIn(relay.errOut.String()), "%s is in the relay's log", s.kind)
	}
}

func TestSecretAsAnArgumentIsNotQuoted(t *testing.T) {
	t.Parallel()
	home(t)
	env := environment{"SOTTO_RELAY": runRelay(t).url, "SOTTO_LISTEN": "ws://127.0.0.1:0"}
	for _, s := range sampleSecrets(t) {
		for _, line := range []string{"", "id", "serve", "use", "device", "device restore", "send", "get", "id --timeout"} {
			if s.isFormless {
				continue
			}
			got := sottoIn(t, "", env, append(strings.Fields(line), s.text)...)
			assert.False(t, s.isIn(got.out+got.errOut), "%s %s: %v", line, s.kind, got)
		}
	}
}

func TestLoadersQuoteNoSecret(t *testing.T) {
	t.Parallel()
	for _, s := range sampleSecrets(t) {
		_, identityErr := crypto.LoadIdentity(s.text)
		_, certErr := certs.LoadFiles(s.text, s.text, nil)
		errs := []error{identityErr, certErr}
		paths := []string{s.text}
		for _, files := range []access.Files{{Keys: paths}, {Tokens: paths}, {JWTKeys: paths}, {JWTSecrets: paths}} {
			_, err := access.Open(access.Config{More: &files})
			errs = append(errs, err)
		}
		assert.NotContains(t, errs, nil)
		assert.False(t, s.isIn(fmt.Sprint(errs)), "%s: %v", s.kind, errs)
	}
}
