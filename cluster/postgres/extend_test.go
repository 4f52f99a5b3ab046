package postgres

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/testenv/storetest"
)

// openAging opens a store whose entries age when the returned function is called.
func openAging(t *testing.T) (db *DB, pass func(days int64)) {
	var elapsed atomic.Int64
	db = openDB(t, Options{now: func() time.Time { return time.Now().Add(time.Duration(elapsed.Load()) * 24 * time.Hour) }})
	return db, func(days int64) { elapsed.Add(days) }
}

func TestExtend(t *testing.T) {
	for _, c := range []struct{ letters, logs bool }{{true, true}, {true, false}, {false, true}} {
		db, pass := openAging(t)
		storetest.PutBrief(t, db.Inbox(), time.Now())
		pass(80)
		require.NoError(t, store{db}.Extend(t.Context(), c.letters, c.logs, time.Now().Add(expiry.Lasting/2)))
		pass(365)
		_, err := db.Inbox().Purge(t.Context(), 100, nil)
		require.NoError(t, err)
		want := storetest.CheckExtended(t, db.Inbox(), c.letters, c.logs)
		assert.EqualValues(t, want, selectInt(t, db, `SELECT count(*) FROM entries`))
	}
}

func TestExtendPassesOtherEntries(t *testing.T) {
	db, pass := openAging(t)
	began := time.Now()
	var puts sync.WaitGroup
	for i := range 4 * extendBatch {
		e := storetest.BriefLetter(began.Add(time.Duration(i/(extendBatch+1))), 10) // many expire at once
		if i < 2*extendBatch {
			clear(e.Data) // it is not sealed
		}
		puts.Add(1)
		db.Inbox().Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) {
			assert.NoError(t, r.Err)
			puts.Done()
		})
	}
	puts.Wait()
	require.NoError(t, store{db}.Extend(t.Context(), true, true, began.Add(expiry.Lasting/2)))
	pass(8)
	assert.Len(t, entriesOf(t, db.Inbox(), storetest.LetterInbox), 2*extendBatch)
}

func TestFullStoreTakesReplacement(t *testing.T) {
	db := openDB(t, Options{MaxBytes: 1000})
	mustPut(t, db.Inbox(), &inbox.Entry{To: ann, Data: make([]byte, 1000)})
	replace := func(to inbox.Address) (err error) {
		store{db}.PutReplacement(t.Context(), &inbox.Entry{To: to, Data: []byte("roster")}, true, func(r inbox.Result) { err = r.Err })
		return err
	}
	require.True(t, db.Full())
	assert.NoError(t, replace(ann))
	assert.Len(t, entriesOf(t, db.Inbox(), ann), 2)
	assert.ErrorIs(t, replace(ben), inbox.ErrStorageFull, "it would replace nothing")
}

func BenchmarkExtend(b *testing.B) { storetest.BenchmarkExtend(b, openDB(b, Options{}).Inbox()) }
