//go:build long || medium

package repo

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// With a log of its own, the program would get its own copy of the chat's rules.
func TestProgramLeavesTheChatsLogToPackageChat(t *testing.T) {
	t.Parallel()
	lowLevel := regexp.MustCompile(`history\.(Open|Peek)\(|chat\.(LogName|MessagesOf|HideToken|FindToken)\b`)
	program := os.DirFS("../../../cmd/sotto")
	var users []string
	err := fs.WalkDir(program, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(program, path)
		if lowLevel.Match(source) {
			users = append(users, path)
		}
		return err
	})
	require.NoError(t, err)
	assert.Equal(t, []string{"internal/forward/forward.go"}, users, "only the feed of forwards is opened directly")
}
