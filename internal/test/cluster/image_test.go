//go:build (long || medium) && unix

package cluster

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// buildContext returns a function that reports whether .dockerignore lets a file enter the build. As
// in Docker, the last pattern that matches the file or one of its directories decides.
func buildContext(t *testing.T) func(file string) bool {
	text, err := os.ReadFile("../../../.dockerignore")
	require.NoError(t, err)
	var patterns []*regexp.Regexp
	var admits []bool
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		glob, admit := strings.CutPrefix(line, "!")
		require.Regexp(t, `^[\w.*/-]+$`, glob, "this test knows no other syntax")
		expr := strings.NewReplacer("**/", "(.*/)?", "*", "[^/]*", ".", `\.`).Replace(glob)
		patterns, admits = append(patterns, regexp.MustCompile("^"+expr+"(/|$)")), append(admits, admit)
	}
	return func(file string) bool {
		enters := true
		for i, p := range patterns {
			if p.MatchString(file) {
				enters = admits[i]
			}
		}
		return enters
	}
}

func TestImageHasSourcesAndNoSecrets(t *testing.T) {
	t.Parallel()
	enters := buildContext(t)
	const module = "github.com/sotto-relay/sotto/"
	list := exec.Command("go", "list", "-deps", "-f",
		`{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .EmbedFiles}}{{$.ImportPath}}/{{.}} {{end}}`, "../../../cmd/sotto")
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")
	out, err := list.Output()
	require.NoError(t, err)
	dirs := map[string]bool{"deploy/cluster": true, "data": true, "relay/data.go": true}
	for _, file := range append(strings.Fields(string(out)), module+"go.mod", module+"go.sum") {
		if file, ours := strings.CutPrefix(file, module); ours {
			assert.True(t, enters(file), "the build needs %s", file)
			dirs[path.Dir(file)] = true
		}
	}
	require.Contains(t, dirs, "demo/dist")
	for dir := range dirs {
		for _, secret := range []string{
			"identity", ".env", "tokens.txt", "key.pem", "jwks.json", "sotto.conf", "dump.sql", "backup/identity", "store/000004.log", ".git/config",
		} {
			assert.False(t, enters(path.Join(dir, secret)), "%s/%s", dir, secret)
		}
	}

	// Docker reads the file at the root of the context, unless the Dockerfile has one of its own.
	assert.Contains(t, servetest.Deployed(t, "cluster/compose.yaml"), "context: ../..\n")
	assert.NoFileExists(t, "../../../deploy/Dockerfile.dockerignore")
}
