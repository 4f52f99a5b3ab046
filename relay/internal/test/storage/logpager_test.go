package storage

import (
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

type pagingStore interface {
	inbox.Store
	Page(context.Context, inbox.Address, uint64, int) (*inbox.Entry, []*inbox.Entry, bool, error)
}

// A watchedDB counts how a node reads the feed from PostgreSQL.
type watchedDB struct {
	*postgres.DB
	scans, pagedRows atomic.Int64
}

type watchedInbox struct {
	pagingStore
	db *watchedDB
}

func (db *watchedDB) Inbox() inbox.Store { return watchedInbox{db.DB.Inbox().(pagingStore), db} }

func (s watchedInbox) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	if to.Name == string(feed[:]) {
		s.db.scans.Add(1)
	}
	return s.pagingStore.Entries(ctx, to, from)
}

func (s watchedInbox) Page(ctx context.Context, to inbox.Address, after uint64, maxBytes int) (*inbox.Entry, []*inbox.Entry, bool, error) {
	anchor, entries, more, err := s.pagingStore.Page(ctx, to, after, maxBytes)
	s.db.pagedRows.Add(int64(len(entries)))
	return anchor, entries, more, err
}

func TestCatchingUpFetchesEachRowOnce(t *testing.T) {
	testenv.Long(t)
	opened, err := postgres.Open(t.Context(), pgtest.Shared(t).URL(), &postgres.Options{Schema: pgtest.Schema(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = opened.Close() })
	db := &watchedDB{DB: opened}
	owner := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db })).logPeer(groupOwner)
	owner.must(owner.rosterFrame(signRoster(groupOwner, nil, nil), false))
	owner.add(feed, strings.Repeat(strings.Repeat("x", 10_000)+" ", 50))

	db.scans.Store(0)
	entries := owner.all(feed, logs.Anchor{})
	require.Len(t, entries, 50)
	require.EqualValues(t, 50, db.pagedRows.Load())
	require.Len(t, owner.all(feed, anchorAt(entries[9])), 40)
	for _, gone := range []logs.Anchor{{Seq: entries[9].Seq, ID: [16]byte{1}}, {Seq: entries[49].Seq + 1}} {
		require.Equal(t, frame.CodeNotFound, owner.reply(owner.follow(feed, gone)).Code)
	}
	require.Zero(t, db.scans.Load())
}
