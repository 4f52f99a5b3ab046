//go:build long || medium

package repo

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/webhook"
)

// requireTool skips the test if a program is not installed, or fails it if SOTTO_REQUIRE_TOOLS is set.
func requireTool(t *testing.T, name string) {
	if _, err := exec.LookPath(name); err != nil {
		require.Empty(t, os.Getenv("SOTTO_REQUIRE_TOOLS"), err)
		t.Skip(name + " is not installed")
	}
}

// snippet returns the first code block of a page that is in the given language.
func snippet(t *testing.T, page, language string) string {
	block := regexp.MustCompile("(?ms)^```" + language + "\n(.*?)^```$").FindStringSubmatch(pages(t)[page])
	require.NotNil(t, block, "%s has no block of %s", page, language)
	return block[1]
}

func TestPrometheusExample(t *testing.T) {
	t.Parallel()
	requireTool(t, "promtool")
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(root+"/deploy")))
	config := filepath.Join(dir, "prometheus.yml")
	require.NoError(t, os.WriteFile(config, []byte(snippet(t, "docs/operating.md", "yaml")), 0o600))
	out, err := exec.Command("promtool", "check", "config", config).CombinedOutput()
	assert.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "alerts.yml")
}

func TestWakeReceiverExample(t *testing.T) {
	t.Parallel()
	requireTool(t, "node")
	relayID, address := testenv.Identity(t), testenv.FreeAddress(t)
	_, port, _ := strings.Cut(address, ":")
	script := filepath.Join(t.TempDir(), "receiver.mjs")
	require.NoError(t, os.WriteFile(script, []byte(strings.Replace(snippet(t, "docs/spec/wake.md", "js"), "8090", port, 1)), 0o600))
	receiver := exec.CommandContext(t.Context(), "node", script, relayID.Public().String())
	require.NoError(t, receiver.Start())
	t.Cleanup(func() { _ = receiver.Wait() })
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}, time.Minute, 20*time.Millisecond)

	wakeAs := func(id *crypto.Identity) error {
		sender, err := webhook.New("http://"+address+"/wake", id)
		require.NoError(t, err)
		return sender.Wake(t.Context(), relay.KeyAddress(testenv.Identity(t).Public()))
	}
	assert.NoError(t, wakeAs(relayID))
	assert.ErrorContains(t, wakeAs(testenv.Identity(t)), "401")
}
