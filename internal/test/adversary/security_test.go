//go:build long || medium

package adversary

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const root = "../../.."

var (
	namedTest  = regexp.MustCompile("`([a-z0-9/]+/)?((?:Test|Fuzz)[A-Za-z0-9]+)`")
	claimTable = regexp.MustCompile(`(?m)^\| (?:Cannot|Claim) \| Tests \|\n\|---\|---\|\n((?:\|.*\n)+)`)
)

// Every claim in the threat model's tables names a test, and every test that it names exists.
func TestSecurityNamesTests(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "docs/reference/threats.md"))
	require.NoError(t, err)
	text := string(b)
	for _, m := range namedTest.FindAllStringSubmatch(text, -1) {
		assert.True(t, hasTest(t, m[1], m[2]), "there is no test %s", m[0])
	}
	tables := claimTable.FindAllStringSubmatch(text, -1)
	assert.GreaterOrEqual(t, len(tables), 5, "each adversary has a table")
	for _, table := range tables {
		for row := range strings.Lines(table[1]) {
			assert.Regexp(t, namedTest, row, "a claim without a test")
		}
	}
	prose := claimTable.ReplaceAllString(text, "")
	assert.Empty(t, namedTest.FindAllString(prose, -1), "names of tests belong in the tables")
}

func hasTest(t *testing.T, dir, name string) bool {
	files, err := filepath.Glob(filepath.Join(root, dir, "*_test.go"))
	require.NoError(t, err)
	for _, f := range files {
		b, err := os.ReadFile(f)
		require.NoError(t, err)
		if strings.Contains(string(b), "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}
