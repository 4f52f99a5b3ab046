package disk

import (
	"encoding/binary"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// Writers mostly count up, but also skip numbers and go back, while the store forgets their runs.
func TestRepeatsWithinRuns(t *testing.T) {
	testenv.Medium(t)
	type name struct {
		to, from inbox.Address
		id       inbox.ID
	}
	rnd, o := testenv.Rand(t), &Options{FS: vfs.NewMem(), tune: small}
	db := reopen(t, o)
	defer func() { require.NoError(t, db.Close()) }()
	stored, last := make(map[name]bool), make(map[inbox.Address]uint64)
	for step := range 300 {
		var puts sync.WaitGroup
		for range 1 + rnd.IntN(8) { // these meet before they are written
			e := &inbox.Entry{To: []inbox.Address{feed, roster}[rnd.IntN(2)], From: []inbox.Address{alice, bob}[rnd.IntN(2)]}
			e.ID[11] = []byte{1, 0xff}[rnd.IntN(2)]
			binary.BigEndian.PutUint32(e.ID[12:], uint32(step/2+rnd.IntN(4)))
			n := name{e.To, e.From, e.ID}
			isRepeat := stored[n]
			stored[n] = true
			puts.Add(1)
			db.Inbox().Put(ctx, e, inbox.Quota{}, func(r inbox.Result) {
				defer puts.Done()
				assert.NoError(t, r.Err)
				assert.Equal(t, isRepeat, r.Repeat, n)
				if !r.Repeat {
					assert.Equal(t, last[n.to], r.Previous)
					last[n.to] = r.Seq
				}
			})
			if rnd.IntN(8) == 0 {
				puts.Add(1)
				db.committer.submit(forgetRuns{db, &puts})
			}
		}
		puts.Wait()
		if rnd.IntN(50) == 0 {
			require.NoError(t, db.Close())
			db = reopen(t, o)
		}
	}
}

// forgetRuns is an op that has the effect of other runs displacing all cached ones.
type forgetRuns struct {
	db   *DB
	done *sync.WaitGroup
}

func (f forgetRuns) apply(*group) { clear(f.db.catalog.logs.runs.buckets) }
func (f forgetRuns) finish(error) { f.done.Done() }
