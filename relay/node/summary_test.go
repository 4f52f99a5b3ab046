package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

func TestSummary(t *testing.T) {
	t.Parallel()
	db := openDisk(t)
	remedy := func(string, string) string { return "" }
	for name, c := range map[string]struct {
		config    Config
		has, omit []string
	}{
		"default": {
			has: []string{"level=INFO", `messages="memory`, `files="memory`, "(Config.Store)", "push (Config.Push)"},
		},
		"disk": {
			config: Config{Store: db, NoLogs: true},
			has:    []string{"level=INFO", "messages=" + db.Dir(), "files=" + db.Dir(), "(Config.NoLogs)"},
			omit:   []string{"Config.Store", "backups"},
		},
		"wrapped": {
			config: Config{Store: testStore{inbox.Wrap(db.Inbox(), inbox.Hooks{}), db.State()}},
			has:    []string{"level=INFO", "messages=node.testStore ", "backups (admin.Backupper)"},
		},
		"basic": {
			config: Config{Store: testStore{struct{ inbox.Store }{db.Inbox()}, db.State()}},
			has: []string{
				"level=WARN", "does not promise to survive a crash", "Config.Durable",
				"inbox.Rewriter", "inbox.Lister", "inbox.Meter", "inbox.Gauge", "inbox.Inspector",
			},
		},
		"program": {config: Config{Remedy: remedy}, has: []string{"push;"}, omit: []string{"Config."}},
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
