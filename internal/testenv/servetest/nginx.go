//go:build unix

package servetest

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// Tool returns the path of a program, or skips the test.
func Tool(t testing.TB, name string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + name)
	}
	if err != nil {
		require.Empty(t, os.Getenv("SOTTO_REQUIRE_TOOLS"), err)
		t.Skip(name + " is not installed")
	}
	return path
}

// Deployed returns a file of the directory deploy, after replacing old and new strings in pairs.
func Deployed(t testing.TB, name string, oldnew ...string) string {
	text, err := os.ReadFile(filepath.Join(root(), "deploy", name))
	require.NoError(t, err)
	for i := 0; i < len(oldnew); i += 2 {
		require.Contains(t, string(text), oldnew[i])
	}
	return strings.NewReplacer(oldnew...).Replace(string(text))
}

// StartNginx runs nginx with a complete configuration, and waits until a relay is ready at url.
func StartNginx(t testing.TB, config, url string) *Process {
	dir, temporary := t.TempDir(), "http {\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		temporary += kind + "_temp_path " + dir + ";\n"
	}
	file := filepath.Join(dir, "nginx.conf")
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(config, "http {\n", temporary, 1)), 0o600))

	nginx := &Process{t: t, path: Tool(t, "nginx")}
	nginx.Args = []string{"-e", "stderr", "-c", file, "-g", "daemon off; master_process off; error_log stderr; pid " + dir + "/pid;"}
	nginx.launch()
	t.Cleanup(func() {
		if log := nginx.Stop(); t.Failed() {
			t.Logf("the log of nginx:\n%s", log)
		}
	})
	Eventually(t, "nginx is ready", func() bool { return Status(url+"/readyz") == http.StatusOK })
	return nginx
}

// Stop kills the process and returns its log.
func (p *Process) Stop() string {
	p.Kill()
	return p.log.String()
}

// StartBalancer runs deploy/cluster/nginx.conf in front of three nodes, and returns its address.
func StartBalancer(t testing.TB, nodes []*Process, oldnew ...string) (nginx *Process, addr string) {
	addr = testenv.FreeAddress(t)
	oldnew = append(oldnew, "listen 8080", "listen "+addr,
		"node1:8080", nodes[0].Addr, "node2:8080", nodes[1].Addr, "node3:8080", nodes[2].Addr)
	return StartNginx(t, Deployed(t, "cluster/nginx.conf", oldnew...), "http://"+addr), addr
}
