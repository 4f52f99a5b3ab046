package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// A table is a part of the State that the server keeps in memory. The server admits nobody until it has read all of them,
// so no session has to allow for one that is incomplete.
type table struct {
	name string
	load func(context.Context, mirror.Reader) error
}

// tables returns them in the order in which they are read. The bans come last, because loading them opens the admission.
func (s *Server) tables() []table {
	all := []table{{"the records", s.host.Records.Load}, {"the entries that are about to expire", s.extendWhatIsDue}}
	if s.Cluster == nil { // otherwise package clustered reads them
		all = append(all, table{"the retained values", func(context.Context, mirror.Reader) error { return s.topics.Load() }})
	}
	if s.host.Push != nil {
		all = append(all, table{"the push subscriptions", s.host.Push.Table.Load})
	}
	if s.guests != nil {
		all = append(all, table{"the guests", s.guests.table.Load})
	}
	return append(all, table{"the bans", s.bans.load})
}

// loadTables reads the tables of a single server, and keeps trying in the background if that fails.
func (s *Server) loadTables() {
	var loaders []*mirror.Loader
	for _, t := range s.tables() {
		read := func(ctx context.Context) error { return t.load(ctx, mirror.ReaderOf(s.State)) }
		loaders = append(loaders, mirror.NewLoader(t.name, s.log, read))
	}
	loadAll := func() bool {
		for _, loader := range loaders {
			if err := loader.Load(s.ctx); err != nil {
				s.admission.SetBans(&admit.Bans{LoadErr: err})
				return false
			}
		}
		return true
	}
	for range 2 { // so that a single failure refuses nobody
		if loadAll() {
			return
		}
	}
	s.tasks.Repeat(time.Second, func(time.Duration) { loadAll() })
}

// LoadTables reads the tables for a new membership. If that fails, the node tries to join again.
func (e *clusterEvents) LoadTables(ctx context.Context, read mirror.Reader) error {
	for _, t := range (*Server)(e).tables() {
		if err := t.load(ctx, read); err != nil {
			return fmt.Errorf("cannot read %s: %w", t.name, err)
		}
	}
	return nil
}
