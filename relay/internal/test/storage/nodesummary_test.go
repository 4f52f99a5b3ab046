package storage

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestSummary(t *testing.T) {
	t.Parallel()
	db := openDisk(t, t.TempDir())
	remedy := func(string, string) string { return "" }
	for name, c := range map[string]struct {
		config    node.Config
		has, omit []string
	}{
		"default": {
			has: []string{"level=INFO", `messages="memory`, `files="memory`, "(Config.Store)", "push (Config.Push)"},
		},
		"disk": {
			config: node.Config{Store: db, NoLogs: true},
			has:    []string{"level=INFO", "messages=" + db.Dir(), "files=" + db.Dir(), "(Config.NoLogs)"},
			omit:   []string{"Config.Store", "backups"},
		},
		"wrapped": {
			config: node.Config{Store: testStore{inbox.Wrap(db.Inbox(), inbox.Hooks{}), db.State()}},
			has:    []string{"level=INFO", "messages=storage.testStore ", "backups (admin.Backupper)"},
		},
		"basic": {
			config: node.Config{Store: testStore{struct{ inbox.Store }{db.Inbox()}, db.State()}},
			has: []string{
				"level=WARN", "does not promise to survive a crash", "Config.Durable",
				"inbox.Rewriter", "inbox.Lister", "inbox.Meter", "inbox.Gauge", "inbox.Inspector",
			},
		},
		"program": {config: node.Config{Remedy: remedy}, has: []string{"push;"}, omit: []string{"Config."}},
	} {
		t.Run(name, func(t *testing.T) {
			var log logBuffer
			c.config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			require.NoError(t, start(t, c.config).Close())
			require.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
			for _, text := range c.has {
				require.Contains(t, log.String(), text)
			}
			for _, text := range c.omit {
				require.NotContains(t, log.String(), text)
			}
		})
	}
}
