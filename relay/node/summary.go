package node

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
)

// logSummary logs what the node keeps and where, and what is off. It warns if the store lacks something that
// clients would notice. c has its defaults, and given is what New was called with.
func (c *Config) logSummary(given *Config) {
	level, attrs := slog.LevelInfo, []any{"messages", c.messagesPlace(), "state", c.statePlace(), "files", c.filesPlace(given)}
	if off := c.featuresOff(given); len(off) > 0 {
		attrs = append(attrs, "off", strings.Join(off, "; "))
	}
	if missing := c.missingFromStore(); len(missing) > 0 {
		level, attrs = slog.LevelWarn, append(attrs, "missing", strings.Join(missing, "; "))
	}
	c.Logger.Log(context.Background(), level, "storage", attrs...)
}

const inMemory = "memory, lost at a restart"

// place names a store by its directory or its type. Its own description could contain a password.
func place(store any, durable bool) string {
	name := fmt.Sprintf("%T", store)
	if s, ok := store.(interface{ Dir() string }); ok {
		name = s.Dir()
	}
	if durable {
		return name
	}
	return name + ", which does not promise to survive a crash"
}

func (c *Config) messagesPlace() string {
	if _, ok := c.Store.Inbox().(*inbox.Memory); ok {
		return inMemory
	}
	return place(c.Store, inbox.IsDurable(c.Store.Inbox(), c.Durable))
}

func (c *Config) statePlace() string {
	if c.hasStateInMemory() {
		return inMemory
	}
	return place(c.Store, c.hasDurableState())
}

func (c *Config) filesPlace(given *Config) string {
	if c.Files == nil || c.Brep.NoFiles {
		return "off"
	}
	switch c.Files.(type) {
	case *blob.Memory:
		return inMemory
	case *filestore.InState:
		return "with the state, which is slow; Config.Files gives them a store of their own"
	}
	if given.Files == nil {
		return place(c.Store, c.Files.Durable())
	}
	return place(c.Files, c.Files.Durable())
}

// A gap is a feature that may be off, and what turns it on.
type gap struct {
	isOff           bool
	feature, remedy string
}

func describe(gaps []gap, withRemedies bool) (texts []string) {
	for _, g := range gaps {
		switch {
		case !g.isOff:
		case withRemedies:
			texts = append(texts, g.feature+" ("+g.remedy+")")
		default:
			texts = append(texts, g.feature)
		}
	}
	return texts
}

// featuresOff describes what the Config leaves off. A program that has a Remedy has other names for these fields.
func (c *Config) featuresOff(given *Config) []string {
	_, backsUp := c.Store.(admin.Backupper)
	isDefault := given.Store == nil && given.Cluster == nil
	return describe([]gap{
		{isDefault, "durable storage", "Config.Store"},
		{c.NoLogs, "groups' logs", "Config.NoLogs"},
		{c.Brep.NoFiles, "files", "Config.Brep.NoFiles"},
		{!c.Brep.NoFiles && c.Files == nil && c.Cluster != nil, "files", "Config.Files"},
		{c.Push == nil, "push", "Config.Push"},
		{c.Contacts == nil, "the mailbox", "Config.Contacts"},
		{!backsUp && !isDefault && c.Cluster == nil, "backups", "admin.Backupper"},
	}, given.Remedy == nil)
}

// missingFromStore describes what is off because of the store.
func (c *Config) missingFromStore() []string {
	store := c.Store.Inbox()
	isDurable, isUndeclared := inbox.IsDurable(store, c.Durable), !c.Durable && lacks[inbox.DurabilityReporter](store)
	return describe([]gap{
		{isUndeclared, "receipts that promise durability, and most room for files", "inbox.DurabilityReporter or Config.Durable"},
		{isDurable && c.hasStateInMemory(), "keeping cards, records, bans and files", "a durable result of Store.State"},
		{!c.NoLogs && lacks[inbox.Rewriter](store), "deleting in groups", "inbox.Rewriter"},
		{lacks[inbox.Lister](store), "a mesh's mail after a restart", "inbox.Lister"},
		{!c.NoLogs && lacks[inbox.Meter](store), "a limit for all groups together", "inbox.Meter"},
		{lacks[inbox.Gauge](store), "rationing a nearly full store", "inbox.Gauge"},
		{lacks[inbox.Inspector](store), "the operator's lists of inboxes and logs", "inbox.Inspector"},
		{c.hasFilesElsewhere(), "files that were stored earlier", "copy them to this store for files, or use the earlier one; " +
			"if only a few are damaged, sotto inbox check names them"},
	}, true)
}

func lacks[T any](s inbox.Store) bool {
	_, ok := inbox.As[T](s)
	return !ok
}

// sampleTime limits how long a slow bucket delays the start.
const sampleTime = 2 * time.Second

// hasFilesElsewhere reports whether the State has records of files that were put into another store. That happens if
// Config.Files is changed, or if the wrapper of a Store hides its method Files. In a cluster, other nodes are erasing files.
func (c *Config) hasFilesElsewhere() bool {
	if c.Files == nil || c.Cluster != nil || c.hasStateInMemory() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), sampleTime)
	defer cancel()
	return filestore.MissesFiles(ctx, c.Store.State(), c.Files)
}
