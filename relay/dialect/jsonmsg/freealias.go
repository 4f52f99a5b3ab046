package jsonmsg

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// FreeAlias ends the binding of an alias to a key, so that another key can register it, and reports whether there
// was one. It may be called while the server runs. The method of that name in package admin also ends the alias's session.
func FreeAlias(ctx context.Context, srv *relay.Server, alias string) (wasBound bool, err error) {
	err = srv.Ready()
	if err != nil {
		return false, err
	}
	server := host.OfServer(srv)
	_, wasBound, err = server.State.Get(ctx, aliasBucket, alias)
	if err != nil || !wasBound {
		return false, err
	}
	err = booksOf(server).aliases.remove(ctx, &rules{state: server.State}, alias)
	return err == nil, err
}

// maxLoggedAliases bounds what strangers can write to the log in a minute.
const maxLoggedAliases = 10

// A boundAliasLog tells the operator which aliases were refused, each at most once a minute. It is safe for concurrent use.
type boundAliasLog struct {
	mu     sync.Mutex
	since  time.Time
	logged []string
}

func (l *boundAliasLog) report(log *slog.Logger, alias string) {
	if l.isDue(alias) {
		log.Warn("json: refused an alias that is bound to another key", "alias", alias,
			"remedy", "if its owner has a new key, run sotto admin free-alias json:NAME --admin SOCKET, or call Admin.FreeAlias")
	}
}

func (l *boundAliasLog) isDue(alias string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= time.Minute {
		l.since = time.Now()
		l.logged = nil
	}
	if len(l.logged) == maxLoggedAliases || slices.Contains(l.logged, alias) {
		return false
	}
	l.logged = append(l.logged, alias)
	return true
}
