//go:build (long || medium) && unix

package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// upgrade stops a released relay, and starts the current program with these flags. It listens at the former address too.
func upgrade(t *testing.T, old *servetest.Process, args []string) *servetest.Process {
	old.End(syscall.SIGTERM)
	return servetest.Serve(t, append([]string{"--listen", old.URL()}, args...)...)
}

// After an upgrade, a user still has the saved token, the keys of the card, the groups with their reading positions,
// and the list of links.
func TestReleasedHomeDirectory(t *testing.T) {
	t.Parallel()
	compat.All(t, compat.WithDevices, func(t *testing.T, released string) {
		const token = "Wd4nXr8kTq2mVz6cHs9bLf3pYj7gNa5e"
		tokens := filepath.Join(t.TempDir(), "tokens")
		require.NoError(t, os.WriteFile(tokens, []byte(token), 0o600))
		args := []string{"--data", t.TempDir(), "--tokens", tokens}
		relay := servetest.ServeWith(t, released, args...)

		ann := newPerson(t, released)
		ann.run("use", relay.URL(), "--token", token, "--save-token")
		ann.run("recv", "--idle", "200ms") // publishes a card with random keys
		newPerson(t, released).run("send", "--relay", relay.URL(), "--token", token, "-m", "a letter", ann.address)
		ann.run("device", "shared", "on")
		shared := string(ann.run("device", "shared", "--json"))
		ann.run("group", "create", "team", "--as", "Ann")
		ann.run("post", "team", "-m", "already read")
		ann.run("read", "team")
		ann.run("post", "team", "-m", "still unread")
		require.NoError(t, os.WriteFile(filepath.Join(ann.home, "notes"), []byte("text"), 0o600))
		link := strings.TrimSpace(string(ann.run("share", "--link", "notes")))

		upgrade(t, relay, args)
		ann.program = servetest.Program(t)
		assert.JSONEq(t, shared, string(ann.run("device", "shared", "--json")))
		unread := string(ann.run("read", "team"))
		assert.Contains(t, unread, "still unread")
		assert.NotContains(t, unread, "already read")
		assert.Contains(t, string(ann.run("share", "--list")), "notes")
		ann.run("share", "--revoke", link)
		assert.Empty(t, ann.run("share", "--list"))
		nextLine := ann.follow(relay.URL())
		assert.Contains(t, nextLine(), "a letter")
	})
}
