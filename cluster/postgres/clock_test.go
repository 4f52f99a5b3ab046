package postgres

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestWrongClockErasesNothing(t *testing.T) {
	testenv.Long(t)
	const year = 365 * 24 * time.Hour
	for _, wrongBy := range []time.Duration{61 * time.Minute, year, -61 * time.Minute} {
		past := openDB(t, Options{now: func() time.Time { return time.Now().Add(-year) }})
		mustPut(t, past.Inbox(), &inbox.Entry{To: ben, From: ann, Expires: time.Now().Add(-year / 2)})
		mustPut(t, past.Inbox(), &inbox.Entry{To: ann, From: ben, Expires: time.Now().Add(30 * time.Minute)})

		var offset atomic.Int64
		offset.Store(int64(wrongBy))
		wall := func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		var log strings.Builder
		s := openDB(t, Options{Schema: past.o.Schema, Logger: slog.New(slog.NewTextHandler(&log, nil)), wall: wall}).Inbox()
		require.True(t, expiry.InDoubt(s))
		mustPut(t, s, &inbox.Entry{To: ann, From: ben, Expires: wall().Add(year)})
		purged, err := s.Purge(t.Context(), 10, nil)
		require.NoError(t, err)
		require.Zero(t, purged)
		require.Len(t, entriesOf(t, s, ann), 2)
		require.Equal(t, 1, strings.Count(log.String(), "off PostgreSQL's"))

		offset.Store(int64(time.Minute))
		require.False(t, expiry.InDoubt(s))
		purged, err = s.Purge(t.Context(), 10, nil)
		require.NoError(t, err)
		require.Equal(t, 1, purged)
	}
}
