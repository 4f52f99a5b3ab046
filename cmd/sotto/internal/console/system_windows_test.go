//go:build long || medium

package console

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestCmdPassesQuotedWordsOn has cmd.exe start this test again, which then prints its arguments.
func TestCmdPassesQuotedWordsOn(t *testing.T) {
	if flag.NArg() > 0 {
		require.False(t, startedByPowerShell())
		require.NoError(t, json.NewEncoder(os.Stderr).Encode(flag.Args()))
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	line := fmt.Sprintf(`"%s" -test.run %s`, self, t.Name())
	var want, got []string
	for _, word := range shellWords {
		line += " " + word.cmd
		want = append(want, word.text)
	}
	cmd := exec.Command("cmd.exe")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + line + `"`}
	printed, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	assert.NoError(t, json.NewDecoder(printed).Decode(&got))
	assert.NoError(t, cmd.Wait())
	assert.Equal(t, want, got)
}

func TestPowerShellIsRecognizedAmongTheAncestors(t *testing.T) {
	const variable = "SOTTO_TEST_BELOW_POWERSHELL"
	if os.Getenv(variable) != "" {
		assert.Equal(t, `'$5'`, ShellWord(`$5`))
		return
	}
	// A copy of this program stands in for PowerShell, and starts the original.
	if flag.NArg() > 0 {
		t.Setenv(variable, "1")
		out, err := exec.Command(flag.Arg(0), "-test.run", t.Name()).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	program, err := os.ReadFile(self)
	require.NoError(t, err)
	shell := filepath.Join(t.TempDir(), "pwsh.exe")
	require.NoError(t, os.WriteFile(shell, program, 0o700))
	out, err := exec.Command(shell, "-test.run", t.Name(), self).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestPatternsOnWindows(t *testing.T) {
	dir := t.TempDir()
	createFiles(t, dir, "a.jpg", "Thumbs.db")
	require.NoError(t, syscall.SetFileAttributes(
		syscall.StringToUTF16Ptr(filepath.Join(dir, "Thumbs.db")), syscall.FILE_ATTRIBUTE_HIDDEN))
	for _, prefix := range []string{dir, `\\?\` + dir} {
		paths, err := ExpandPatterns([]string{prefix + `\*`, prefix + `\missing`})
		require.NoError(t, err)
		assert.Equal(t, []string{prefix + `\a.jpg`, prefix + `\missing`}, paths)
	}
	createFiles(t, dir, "b.jpg")
	_, err := ExpandPattern(dir + `\*.jpg`)
	assert.ErrorContains(t, err, "give only one")
}
