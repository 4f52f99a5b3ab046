//go:build long || medium

package repo

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) { testenv.Main(m) }

const root = "../../.."

// pages returns the Markdown files of the project, by path from the root.
func pages(t *testing.T) map[string]string {
	found := make(map[string]string)
	patterns := []string{
		"*.md", "docs/*.md", "docs/*/*.md", "sdk/js/*.md", "sdk/js/docs/*.md", "demo/*.md", "examples/*.md", "examples/*/*.md",
	}
	for _, pattern := range patterns {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		require.NoError(t, err)
		for _, f := range files {
			b, err := os.ReadFile(f)
			require.NoError(t, err)
			name, err := filepath.Rel(root, f)
			require.NoError(t, err)
			found[filepath.ToSlash(name)] = string(b)
		}
	}
	require.Contains(t, found, "README.md")
	return found
}

var fenced = regexp.MustCompile("(?ms)^```go\n(.*?)^```$")

// TestGoCode: every block of Go stands to the letter in a Go file that tests or
// CI run.
func TestGoCode(t *testing.T) {
	t.Parallel()
	var code strings.Builder
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".go") &&
			(strings.HasSuffix(path, "_test.go") || strings.Contains(path, "examples")) {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			code.Write(b)
		}
		return err
	})
	require.NoError(t, err)
	all := code.String()
	for name, text := range pages(t) {
		for _, block := range fenced.FindAllStringSubmatch(text, -1) {
			assert.True(t, strings.Contains(all, block[1]), "%s: no program has\n%s", name, block[1])
		}
	}
}

var (
	link    = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	fence   = regexp.MustCompile("(?ms)^```.*?^```$")
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	noID    = regexp.MustCompile(`[^\pL\pN _-]`)
)

// ids returns the names that links to the headings of a page have.
func ids(text string) map[string]bool {
	found := make(map[string]bool)
	for _, h := range heading.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		found[idOf(h[1])] = true
	}
	return found
}

func idOf(heading string) string {
	return strings.ReplaceAll(noID.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// TestLinks: links to files of the project lead to files, and those to a heading to
// one that is there.
func TestLinks(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for name, text := range all {
		for _, l := range link.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
			file := name
			if l[1] != "" {
				file = filepath.ToSlash(filepath.Join(filepath.Dir(name), l[1]))
			}
			_, err := os.Stat(filepath.Join(root, file))
			assert.NoError(t, err, "%s links to %s", name, l[1])
			if l[2] != "" {
				assert.True(t, ids(all[file])[l[2]], "%s links to %s#%s", name, l[1], l[2])
			}
		}
	}
}

var chapter = regexp.MustCompile(`(?m)^(\d+)\. (\[([^]]+)\]\(([^)]+)\))`)

// TestManual checks that docs/README.md lists every guide and reference page, and that each chapter leads to the next.
func TestManual(t *testing.T) {
	t.Parallel()
	all := pages(t)
	contents := all["docs/README.md"]
	for name := range all {
		if dir := path.Dir(name); name != "docs/README.md" && (dir == "docs" || dir == "docs/reference") {
			assert.Contains(t, contents, "]("+strings.TrimPrefix(name, "docs/")+")")
		}
	}

	chapters := chapter.FindAllStringSubmatch(contents, -1)
	require.NotEmpty(t, chapters)
	for i, c := range chapters {
		number, title, file := c[1], c[3], c[4]
		assert.Equal(t, strconv.Itoa(i+1), number)
		text, isGuide := all["docs/"+file]
		if !isGuide {
			continue // the SDK's README, which is also published alone
		}
		footer := "[Contents](README.md)"
		if i+1 < len(chapters) {
			footer += " · Next: " + chapters[i+1][2]
		}
		lines := strings.Split(strings.TrimSpace(text), "\n")
		assert.Equal(t, "# "+title, lines[0], file)
		assert.Equal(t, footer, lines[len(lines)-1], file)
	}
}

var (
	// cited is how comments name a heading of the specification.
	cited = regexp.MustCompile(`(?:^|[^/\w])(\w+\.md),? "([^"]+)"`)

	commentBreak = regexp.MustCompile(`\n\s*(?://|\*) ?`)
)

// TestCitations: the headings that comments cite are in docs/spec.
func TestCitations(t *testing.T) {
	t.Parallel()
	headings := make(map[string]map[string]bool)
	for name, text := range pages(t) {
		headings[name] = ids(text)
	}
	count := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "node_modules" {
			return filepath.SkipDir
		}
		if ext := filepath.Ext(path); err != nil || ext != ".go" && ext != ".ts" {
			return err
		}
		b, err := os.ReadFile(path)
		if !strings.Contains(string(b), ".md") { // which is much quicker than the expressions
			return err
		}
		for _, c := range cited.FindAllStringSubmatch(commentBreak.ReplaceAllString(string(b), " "), -1) {
			count++
			assert.True(t, headings["docs/spec/"+c[1]][idOf(c[2])], "%s cites %s, %q", path, c[1], c[2])
		}
		return err
	})
	require.NoError(t, err)
	require.NotZero(t, count)
}
