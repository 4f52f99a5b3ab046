//go:build (long || medium) && unix

package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// candidates returns what the program offers for the last of words.
func candidates(t *testing.T, words ...string) (kind string, all []string) {
	got := sotto(t, append([]string{"__complete"}, words...)...)
	require.Equal(t, result{out: got.out}, got)
	for line := range strings.Lines(got.out) {
		all = append(all, strings.Fields(line)[0])
	}
	return all[0], all[1:]
}

func TestCompletionOffersEveryCommandAndFlag(t *testing.T) {
	t.Parallel()
	key, choices := testenv.Identity(t).String(), 0
	eachCommand(func(path []string, command *cli.Command, flags []cli.Flag) {
		_, siblings := candidates(t, append(slices.Clone(path[:len(path)-1]), "")...)
		assert.Contains(t, siblings, command.Name)
		_, offered := candidates(t, append(path, "-")...)
		assert.Len(t, offered, len(flags)+1, "%v: its flags and --help", path)
		for _, f := range flags {
			assert.Contains(t, offered, "--"+f.Name, path)
			_, values := candidates(t, append(path, "--"+f.Name+"=")...)
			for _, value := range values {
				if strings.HasSuffix(value, "=") { // a limit, whose names come from the table that parses them
					continue
				}
				choices++
				required := map[string][]string{
					"send": {key}, "admin": {"--admin", "socket"}, "serve": {"--contacts", "open"},
				}[path[0]]
				cmd, _, err := parse(t, nil, slices.Concat(path, required, []string{"--" + f.Name, value})...)
				require.NoError(t, err)
				_, err = cmd.Action(cmd)
				assert.NoError(t, err, "completion offers --%s %s", f.Name, value)
			}
		}
	})
	assert.Greater(t, choices, 20)
}

func TestCompletionFollowsTheCommandLine(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"help admin ba":                 "words ban bans backup",
		"admin --admin top --json t":    "words top",
		"admin inbox ls --m":            "words --max",
		"admin nonsense ":               "words",
		"--v":                           "words --version",
		"send ":                         "words",
		"send -m text ":                 "words",
		"send -m ":                      "words",
		"send --signed KEY ":            "files",
		"send --until=read KEY a b ":    "files",
		"send KEY -- -":                 "files",
		"inbox show ":                   "dirs",
		"inbox show DIR ":               "words",
		"serve --unknown=":              "words",
		"serve --log-format=":           "words text json",
		"serve --limit brep-payload-by": "words brep-payload-bytes=",
	} {
		kind, all := candidates(t, strings.Split(line, " ")...)
		assert.Equal(t, want, strings.Join(append([]string{kind}, all...), " "), line)
	}
}

// tabCases are lines before and after the Tab key.
var tabCases = [][2]string{
	{"sotto do", "sotto doctor "},
	{"sotto admin inbox pu", "sotto admin inbox purge "},
	{"sotto recv --ex", "sotto recv --exec "},
	{"sotto recv --fol", "sotto recv --follow "},
	{"sotto serve --preset br", "sotto serve --preset brainstorm "},
	{"sotto serve --listen=ws://localhost:1 --preset=cr", "sotto serve --listen=ws://localhost:1 --preset=crow "},
	{"sotto serve --limit brep-room-m", "sotto serve --limit brep-room-members="},
	{"sotto serve --config my", "sotto serve --config my.conf "},
	{"sotto serve --config=my", "sotto serve --config=my.conf "},
	{"sotto serve --data m", "sotto serve --data mail/"},
	{"sotto send KEY --relay ws://localhost:1 my", "sotto send KEY --relay ws://localhost:1 my.conf "},
	{"sotto share my", "sotto share my.conf "},
	{"sotto share --local my.conf ma", "sotto share --local my.conf mail/"},
	{"sotto get CODE --dir m", "sotto get CODE --dir mail/"},
	{"sotto chat my", "sotto chat my"},
}

func TestCompletionInShells(t *testing.T) {
	t.Parallel()
	for name, complete := range map[string]func(t *testing.T, shell *exec.Cmd, load string) []string{"bash": pressTab, "zsh": pressTab, "fish": askFish} {
		t.Run(name, func(t *testing.T) {
			if name == "bash" && runtime.GOOS == "darwin" {
				t.Skip("the script needs compopt of bash 4, and macOS comes with bash 3.2")
			}
			t.Parallel()
			dir, bin, self := t.TempDir(), t.TempDir(), process(t, t.TempDir(), nil)
			require.NoError(t, os.Symlink(self.Path, filepath.Join(bin, "sotto")))
			require.NoError(t, os.WriteFile(filepath.Join(dir, "my.conf"), nil, 0o600))
			require.NoError(t, os.Mkdir(filepath.Join(dir, "mail"), 0o700))
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			shell := exec.CommandContext(ctx, requireTool(t, name), map[string]string{"bash": "--norc", "zsh": "-f", "fish": "--no-config"}[name])
			shell.Dir, shell.Env = dir, append(self.Env, "PATH="+bin+":"+os.Getenv("PATH"), "TERM=dumb", "INPUTRC="+os.DevNull)

			commands := completionCommand().Commands
			load := commands[slices.IndexFunc(commands, func(c *cli.Command) bool { return c.Name == name })].Examples[0].Line
			if name == "zsh" {
				load = "bindkey -e; autoload compinit; compinit -u -D; " + load
			}
			var want []string
			for _, c := range tabCases {
				want = append(want, c[1])
			}
			assert.Equal(t, want, complete(t, shell, load))
		})
	}
}

// pressTab types each case into an interactive shell, and returns the completed lines.
func pressTab(t *testing.T, shell *exec.Cmd, load string) []string {
	const startOfLine, endOfLine = "\x01", "\x05"
	keys := load + "\n"
	for _, c := range tabCases { // the @ shows whether a space was added
		keys += c[0] + "\t@" + startOfLine + "echo " + endOfLine + " >>lines\n"
	}
	terminal, err := pty.Start(shell)
	require.NoError(t, err)
	defer terminal.Close()
	_, err = io.WriteString(terminal, keys+"exit\n")
	require.NoError(t, err)
	screen, _ := io.ReadAll(terminal) // ends with an error when the shell has exited
	require.NoError(t, shell.Wait(), "%s", screen)
	lines, err := os.ReadFile(filepath.Join(shell.Dir, "lines"))
	require.NoError(t, err, "%s", screen)
	return strings.Split(strings.TrimSuffix(string(lines), "@\n"), "@\n")
}

// askFish asks fish for the candidates of each case, and completes the line as fish would.
func askFish(t *testing.T, shell *exec.Cmd, load string) (lines []string) {
	for _, c := range tabCases {
		load += "; complete -C '" + c[0] + "'; echo @"
	}
	shell.Args = append(shell.Args, "-c", load)
	out, err := shell.Output()
	require.NoError(t, err)
	for i, answer := range strings.SplitN(strings.TrimSuffix(string(out), "@\n"), "@\n", len(tabCases)) {
		line := tabCases[i][0]
		if strings.Count(answer, "\n") == 1 {
			line = line[:strings.LastIndex(line, " ")+1] + strings.Fields(answer)[0]
			if !strings.HasSuffix(line, "=") && !strings.HasSuffix(line, "/") {
				line += " "
			}
		}
		lines = append(lines, line)
	}
	return lines
}
