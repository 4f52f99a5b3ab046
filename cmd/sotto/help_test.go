package main

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestHelp(t *testing.T) {
	t.Parallel()
	check := func(path []string, command *cli.Command, flags []cli.Flag) {
		got := sotto(t, append(path, "--help")...)
		assert.Zero(t, got.code, path)
		assert.Empty(t, got.errOut, path)
		assert.Regexp(t, `^sotto.* - .+\n(.+\n)?\nExamples:\n(  # .+\n)+  \w`, got.out, "it starts with an example")
		for line := range strings.Lines(got.out) {
			if onWindows && strings.HasPrefix(line, "  sotto ") {
				continue // an example cannot be continued on the next line
			}
			assert.LessOrEqual(t, utf8.RuneCountInString(line), len("\n")+80, line)
		}
		for _, sub := range command.Commands {
			assert.Regexp(t, `\n  `+sub.Name+`[ ,]`, got.out, path)
		}
		for _, f := range flags {
			assert.Regexp(t, `\n  (-\w, )?--`+f.Name+`( \S|  |\n)`, got.out, path)
		}
		var headings []string
		for _, m := range regexp.MustCompile(`\n\n(\w.*):\n  -`).FindAllStringSubmatch(got.out, -1) {
			assert.NotContains(t, headings, m[1], "%v: a group of flags is split", path)
			assert.NotContains(t, headings, cli.RareFlags, "%v: rare flags come last", path)
			headings = append(headings, m[1])
		}
	}
	check(nil, program, nil)
	eachCommand(check)
	for _, args := range [][]string{{"serve", "--help-limits"}, {"--version"}} {
		got := sotto(t, args...)
		assert.Zero(t, got.code, args)
		assert.NotEmpty(t, got.out, args)
		assert.Empty(t, got.errOut, args)
	}

	assert.Regexp(t, `(?s)For users:\n  id .*For scripts and services:\n  pub .*For operators of a relay:\n  serve `, sotto(t, "--help").out)
	assert.Regexp(t, `(?s)Flags:\n  -m, --message TEXT .*--relay URL .*\(default: ws://127.0.0.1:8080\).*Rarely needed flags:.*--x25519 KEY`, sotto(t, "send", "--help").out)
}

// TestExamples has bash split the examples, and checks their flags and arguments as a real run does.
func TestExamples(t *testing.T) {
	needsUnix(t, "bash of its own")
	t.Parallel()
	// Nothing is run: sotto prints its arguments, and the other commands do nothing.
	const stubs = `set -e -o pipefail; exec 3>&1; PATH=
		sotto() { printf '%s\0' "$@" >&3; echo >&3; }
		ssh() { eval "${2#ProxyCommand=}"; }
		source() { (($# == 0)) || builtin source "$1"; }
		tail() { :; }
	`
	bash, dir, key := requireTool(t, "bash"), t.TempDir(), testenv.Identity(t).String()
	check := func(path []string, command *cli.Command, _ []cli.Flag) {
		require.NotEmpty(t, command.Examples, path)
		for i, example := range command.Examples {
			shell := exec.CommandContext(t.Context(), bash, "--norc", "-c", stubs+example.Line)
			shell.Dir, shell.Env = dir, []string{"KEY=" + key}
			out, err := shell.Output()
			require.NoError(t, err, example.Line)
			args := strings.Split(strings.TrimSuffix(string(out), "\x00\n"), "\x00")
			if i == 0 {
				assert.True(t, strings.HasPrefix(strings.Join(args, " "), strings.Join(path, " ")), "%q is no example of %v", example.Line, path)
			}
			cmd, warnings, err := parse(t, nil, args...)
			require.NoError(t, err, example.Line)
			assert.Empty(t, warnings, example.Line)
			_, err = cmd.Action(cmd)
			assert.NoError(t, err, example.Line)
		}
	}
	check(nil, program, nil)
	eachCommand(check)
}

func TestHelpCommand(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{nil, {"serve"}, {"inbox"}, {"mesh", "find"}} {
		assert.Equal(t, sotto(t, append(names, "--help")...), sotto(t, append([]string{"help"}, names...)...))
	}
	assert.Equal(t, cli.ExitUsage, sotto(t, "help", "srve").code)
}
