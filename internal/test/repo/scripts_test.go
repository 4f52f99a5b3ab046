//go:build (long || medium) && linux

package repo

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// scriptsSetup makes a group, and stand-ins for the programs around sotto.
const scriptsSetup = `background sotto serve --data relay-data
sotto group create team --as Ann >/dev/null
mkdir bin && PATH=$PWD/bin:$PATH
program() { printf '#!/bin/sh\n%s\n' "$2" >"bin/$1" && chmod +x "bin/$1"; }
bare() { env -i PATH="$PATH" "$@"; }
`

// settingIn returns the rest of the line that begins with a pattern, in the guide's code block in a language.
func settingIn(t *testing.T, language, pattern string) string {
	match := regexp.MustCompile(`(?m)^ *` + pattern + `(.*)$`).FindStringSubmatch(snippet(t, "docs/scripts.md", language))
	require.NotNil(t, match, "%s: %s", language, pattern)
	return match[1]
}

func shellWord(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// TestScriptExamples runs the commands that the guide gives for cron, systemd, a CI job and a bot, each in the
// environment that it would have.
func TestScriptExamples(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"bash", "jq"} {
		requireTool(t, name)
	}
	programDir := t.TempDir()
	require.NoError(t, testenv.Build(root+"/cmd/sotto", programDir))
	run := func(t *testing.T, script string) string {
		t.Parallel()
		return (&walkthrough{script: scriptsSetup + script}).run(t, programDir)
	}
	const readAll = "\nsotto read team --json --after '' | jq -r '.name + \"|\" + .text'\n"

	t.Run("cron", func(t *testing.T) {
		command := settingIn(t, "cron", `[*\d]\S* \S+ \S+ \S+ \S+ `)
		require.NotContains(t, command, "%", "cron would take it for a line break")
		job := `bare HOME="$HOME" sh -c ` + shellWord(command) + " 2>&1\n"
		script := "program check-disks true\n" + job + "program check-disks 'echo /srv; echo /home >&2'\n" + job + readAll
		assert.Equal(t, "Ann|Disks are nearly full\n/srv\n/home\n", run(t, script))
	})
	t.Run("systemd", func(t *testing.T) {
		require.Equal(t, "read-only", settingIn(t, "ini", "ProtectHome="))
		command := `bare HOME="$HOME" ` + strings.ReplaceAll(settingIn(t, "ini", "ExecStart="), "%i", "backup.service")
		readOnly := "chmod -R a-w .config; " + command + "; chmod -R u+w .config"
		if exec.Command("unshare", "-rm", "true").Run() == nil {
			mount := "mount --bind .config .config; mount -o remount,bind,ro .config; "
			readOnly = "export -f bare; unshare -rm bash -ec " + shellWord(mount+command)
		}
		script := "program journalctl 'echo \"$2: no space left\"'\n" + readOnly + " 2>&1" + readAll
		want := "team: messages stored: 1\nAnn|backup.service has failed\nbackup.service: no space left\n"
		assert.Equal(t, want, run(t, script))
	})
	t.Run("CI", func(t *testing.T) {
		assert.Equal(t, 1, strings.Count(snippet(t, "docs/scripts.md", "yaml"), "secrets."))
		values := map[string]string{
			"SOTTO_IDENTITY_KEY": "$(sotto device recovery-key)", "SOTTO_RELAY": "$SOTTO_RELAY", "SOTTO_RELAY_KEY": "$(jq -r .key ready)",
		}
		script := "echo 'FAIL: TestX' >build.log\nbare GITHUB_RUN_ID=7"
		for name, value := range values {
			settingIn(t, "yaml", name+": ")
			script += " " + name + `="` + value + `"`
		}
		script += " sh -c " + shellWord(settingIn(t, "yaml", "run: ")) + " 2>&1" + readAll
		assert.Equal(t, "team: messages stored: 1\ndeploy[bot]|Build 7 has failed\nFAIL: TestX\n", run(t, script))
	})
	t.Run("Python", func(t *testing.T) {
		for _, name := range []string{"python3", "timeout", "flock"} {
			requireTool(t, name)
		}
		command := settingIn(t, "crontab", `\* \* \* \* \* `)
		require.NotContains(t, command, "%", "cron would take it for a line break")
		command = strings.Replace(command, "ADDRESS", `"$OWNER"`, 1)
		script := "echo " + shellWord(snippet(t, "docs/scripts.md", "python")) + ` >worker.py
OWNER=$(sotto id --json | jq -r .address)
worker=$(sotto id --identity worker.key --json | jq -r .address)
sotto id --identity eve.key >/dev/null
{
sotto send "$worker" -m 2 --identity eve.key
sotto send "$worker" -m 3 --clear
sotto send "$worker" -m 4 --signed
sotto send "$worker" worker.py
for job in 5 poison 6 5; do sotto send "$worker" -m $job; done
} >/dev/null
for run in 1 2 3 4; do
	bare HOME="$HOME" OWNER="$OWNER" SOTTO_RELAY="$SOTTO_RELAY" SOTTO_IDLE=100ms sh -c ` + shellWord(command) + ` || echo failed
done
sotto recv --identity worker.key --json --unsealed --idle 100ms | jq -r '"left: " + .protection + " " + .text'
sotto recv --json --idle 100ms | jq -r --arg worker "$worker" 'select(.from == $worker) | .text'
`
		assert.Equal(t, "failed\nfailed\nfailed\nleft: clear 3\nleft: signed 4\n5: 25\npoison: failed\n6: 36\n5: 25\n", run(t, script))
	})
	t.Run("bot", func(t *testing.T) {
		bot := "bash -c " + shellWord(snippet(t, "docs/scripts.md", "bash")) + " || echo died\n"
		script := `member() { env XDG_CONFIG_HOME="$PWD/$1" sotto "${@:2}" 2>/dev/null; }
group=$(sotto group list --json | jq -r .group)
for name in bob eve; do
	member $name id --json | jq -r .address >$name.key
	sotto group invite team "$(cat $name.key)" >/dev/null
	member $name group join "$group" >/dev/null
done
program handle 'text=$(jq -r .text); echo "$text"; [ "$text" != 2 ] && sotto post team --quiet -m answer'
member bob post team --quiet -m before
` + bot + `member eve post team --quiet -m removed
sotto group remove team "$(cat eve.key)" >/dev/null
seq 3 | member bob post team --quiet
` + bot + bot
		assert.Equal(t, "1\n2\n3\n", run(t, script))
	})
}
