//go:build (long || medium) && unix

package repo

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// A walkthrough is the shell commands of one or more sections of a guide, as a script. The word after
// "sh" in a code fence, which readers do not see, says what happens to that block:
//
//	sh             runs, and must succeed
//	sh background  keeps running, as in another terminal; for a relay, the script waits until it is ready
//	sh norun       needs a public host, root or another machine, so only its sotto commands are parsed
//
// A block of "text" has lines that the commands must print, with … for any text. A newcomer uses the link of
// each "group invite --wait".
type walkthrough struct {
	name   string
	script string
	output []string
}

var (
	sectionStart  = regexp.MustCompile(`(?m)^## `)
	codeBlock     = regexp.MustCompile("(?ms)^```(sh|text) ?(\\w*)\n(.*?)^```$")
	sottoCommand  = regexp.MustCompile(`(?m)(?:^ *|\| )sotto (.*?)(?: &)?$|'sotto ([^']*)'`)
	plainWords    = regexp.MustCompile(`^((?:[^<>|;&'"]|'[^']*'|"[^"]*")*?)(?:(?: \d)?[<>|;&]|$)`)
	substitution  = regexp.MustCompile("\\$\\(.*\\)|`.*`")
	placeholder   = regexp.MustCompile(`\b(\w+_KEY|KEY\w*|ADDRESS)\b`)
	waitingInvite = regexp.MustCompile(`(?m)^sotto group invite \w+ --wait`)
	examplePort   = regexp.MustCompile(`\b(808\d|8090|8443|9090)\b`)
)

// shellFunctions precede each script. $port is the variable of a loop whose body is only parsed.
const shellFunctions = `port=8081
parse() { sotto "$@" --help >/dev/null; }
newcomer() {
	read -r link
	HOME=$HOME/newcomer sotto group join "$link" --wait --as Bea </dev/null
	grep '"Bea": admitted'
}
background() {
	rm -f ready
	SOTTO_READY=ready "$@" &
	while [ "$2" = serve ] && [ ! -e ready ]; do kill -0 $!; sleep 0.02; done
}
`

// walkthroughs splits a guide at each section that starts another relay.
func walkthroughs(t *testing.T, page, text string) []*walkthrough {
	w := &walkthrough{name: page}
	all := []*walkthrough{w}
	for _, section := range sectionStart.Split(text, -1) {
		if strings.Contains(section, "```sh background") && strings.Contains(w.script, "background ") {
			title, _, _ := strings.Cut(section, "\n")
			w = &walkthrough{name: page + "/" + title}
			all = append(all, w)
		}
		for _, block := range codeBlock.FindAllStringSubmatch(section, -1) {
			switch language, mode, code := block[1], block[2], block[3]; {
			case language == "text":
				w.output = append(w.output, strings.Split(strings.TrimSpace(code), "\n")...)
			case mode == "":
				w.script += waitingInvite.ReplaceAllString(code, "$0 | newcomer")
			case mode == "background":
				w.script += "background " + code
			case mode == "norun":
				w.script += parseOnly(code)
			default:
				t.Errorf("%s: unknown kind of block: sh %s", page, mode)
			}
		}
	}
	return all
}

// parseOnly returns a script that checks the arguments of a block's sotto commands, and has no other effect. It leaves out
// redirections, further commands on the line, and command substitutions.
func parseOnly(code string) string {
	code = placeholder.ReplaceAllString(strings.ReplaceAll(code, "\\\n", ""), testenv.NumberedIdentity(1).Public().String())
	script := ""
	for _, match := range sottoCommand.FindAllStringSubmatch(code, -1) {
		args := substitution.ReplaceAllString(match[1]+match[2], "output")
		args, _, _ = strings.Cut(args, " #")
		args, _, _ = strings.Cut(args, " -- ") // or --help would be an argument of another program
		script += "parse " + plainWords.FindStringSubmatch(args)[1] + "\n"
	}
	return script
}

func TestBlocksThatAreNotRunHaveNoEffect(t *testing.T) {
	for code, want := range map[string]string{
		"sotto token > /etc/sotto/tokens":       "parse token",
		"sotto recv 2>>log":                     "parse recv",
		"sotto post team <notes":                "parse post team",
		"sotto id | tee id":                     "parse id",
		"sotto id && rm id":                     "parse id",
		"sotto id; rm id":                       "parse id",
		"sotto recv --exec -- rm id":            "parse recv --exec",
		`sotto get "$(rm link)" --yes`:          `parse get "output" --yes`,
		"sotto get `rm link`":                   "parse get output",
		`sotto pub news -m 'a > b' # Bob's; ok`: `parse pub news -m 'a > b'`,
	} {
		assert.Equal(t, want, strings.TrimSpace(parseOnly(code)))
	}
}

// run runs the script in an empty home directory, on free ports, and returns what it has printed.
func (w *walkthrough) run(t *testing.T, programDir string) string {
	ports := make(map[string]string)
	freePort := func(example string) string {
		if ports[example] == "" {
			_, ports[example], _ = net.SplitHostPort(testenv.FreeAddress(t))
		}
		return ports[example]
	}
	// A script starts dozens of processes, and is many times slower while other tests are being compiled.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", examplePort.ReplaceAllStringFunc(shellFunctions+w.script, freePort))
	cmd.Dir = t.TempDir()
	cmd.Env = []string{
		"HOME=" + cmd.Dir, "PATH=" + programDir + ":" + os.Getenv("PATH"), "SOTTO_IDLE=500ms",
		"SOTTO_PORT=" + freePort("8080"), "SOTTO_RELAY=ws://127.0.0.1:" + freePort("8080"),
	}
	// Files, unlike pipes, let Wait return while the relays still run.
	stdout, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	require.NoError(t, err)
	defer stdout.Close()
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = stdout, stderr, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGQUIT) } // each sotto prints where it waits
	cmd.WaitDelay = time.Second
	require.NoError(t, cmd.Start())
	failure := cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the relays, if there are any

	printed, err := os.ReadFile(stdout.Name())
	require.NoError(t, err)
	logged, err := os.ReadFile(stderr.Name())
	require.NoError(t, err)
	require.NoError(t, failure, "%s\n%s\n%s", w.script, printed, logged)
	return string(printed)
}

// TestShellExamples follows the README and the guides with the built program.
func TestShellExamples(t *testing.T) {
	if runtime.GOOS == "darwin" {
		t.Skip("the guides need OpenSSL 3, and macOS comes with LibreSSL")
	}
	t.Parallel()
	for _, name := range []string{"bash", "curl", "openssl"} {
		requireTool(t, name)
	}
	programDir := t.TempDir()
	require.NoError(t, testenv.Build(root+"/cmd/sotto", programDir))

	for page, text := range pages(t) {
		if page != "README.md" && filepath.Dir(page) != "docs" {
			continue
		}
		for _, w := range walkthroughs(t, page, text) {
			if w.script == "" {
				continue
			}
			t.Run(w.name, func(t *testing.T) {
				t.Parallel()
				printed := w.run(t, programDir)
				for _, line := range w.output {
					assert.Regexp(t, "(?m)^"+strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")+"$", printed)
				}
			})
		}
	}
}
