package postgres

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// postsFor returns a put for each ID, whose data is that ID.
func postsFor(db *DB, to inbox.Address, q inbox.Quota, ids ...byte) []*put {
	return column(ids, func(id byte) *put {
		e := &inbox.Entry{To: to, From: ben, ID: inbox.ID{id}, Data: []byte{id}}
		return &put{entryRow: newEntryRow(e), lock: db.inboxLock(to), absent: q, connected: q, wantsRows: true}
	})
}

func contentsOf(t *testing.T, db *DB, to inbox.Address) []byte {
	return column(entriesOf(t, db.Inbox(), to), func(e *inbox.Entry) byte { return e.Data[0] })
}

func TestBatchWithSimpleAndOtherPuts(t *testing.T) {
	db, q := openDB(t, Options{}), inbox.Quota{Messages: 3}
	node := installNode(t, db)
	fresh, used, repeated, filling, flooded := numbered(1), numbered(2), numbered(3), numbered(4), numbered(5)
	for _, to := range []inbox.Address{used, repeated, filling} {
		require.NoError(t, db.runPuts(db.session(), postsFor(db, to, q, 1)))
	}
	execSQL(t, db, `INSERT INTO set_rows VALUES (0, $1, $2, 1, 1, false, '')`, addressKey(repeated), int64(node))
	batch := slices.Concat(postsFor(db, fresh, q, 2, 1, 3), postsFor(db, used, q, 2, 3), postsFor(db, repeated, q, 2, 1),
		postsFor(db, filling, q, 2, 3, 4), postsFor(db, flooded, q, 1, 2, 3, 4))
	require.NoError(t, db.runPuts(db.session(), slices.Clone(batch)))

	for to, want := range map[inbox.Address][]byte{fresh: {2, 1, 3}, used: {1, 2, 3}, repeated: {1, 2}, filling: {1, 2, 3}, flooded: {1, 2, 3}} {
		assert.Equal(t, want, contentsOf(t, db, to), to.Name)
		messages, bytes, err := db.Inbox().Count(t.Context(), to)
		require.NoError(t, err)
		assert.Equal(t, []int{len(want), len(want)}, []int{messages, int(bytes)}, to.Name)
	}
	for i, e := range slices.Concat(entriesOf(t, db.Inbox(), fresh), entriesOf(t, db.Inbox(), used)[1:]) {
		assert.Equal(t, inbox.Result{Seq: e.Seq}, batch[i].result)
	}
	assert.True(t, batch[6].result.Repeat)
	assert.Len(t, batch[6].rows, 1, "the recipient's sessions")
	assert.Equal(t, inbox.ErrInboxFull, batch[9].result.Err)
	assert.Equal(t, inbox.ErrInboxFull, batch[13].result.Err)
}

func TestFailedSecondTransactionKeepsSimplePuts(t *testing.T) {
	db := openDB(t, Options{})
	execSQL(t, db, `DROP FUNCTION put_entries`)
	simple, others := postsFor(db, ann, inbox.Quota{}, 1, 2, 3, 4), postsFor(db, ben, inbox.Quota{SenderTotal: 9}, 1)
	require.NoError(t, db.runPuts(db.session(), slices.Concat(simple, others)))
	for _, p := range simple {
		assert.NoError(t, p.result.Err)
	}
	assert.Equal(t, []byte{1, 2, 3, 4}, contentsOf(t, db, ann))
	assert.ErrorContains(t, others[0].result.Err, "put_entries")
}

// Consecutive numbers are deleted as a range, which must not span a gap or two inboxes.
func TestDeleteOfRanges(t *testing.T) {
	db := openDB(t, Options{})
	puts := slices.Concat(postsFor(db, ann, inbox.Quota{}, 1, 2, 3, 4, 5), postsFor(db, ben, inbox.Quota{}, 6, 7))
	require.NoError(t, db.runPuts(db.session(), slices.Clone(puts)))
	seqs := column(puts, func(p *put) uint64 { return p.result.Seq })
	ofAnn := db.newEdit(editDelete, ann, []uint64{seqs[0], seqs[1], seqs[1], 1 << 63, seqs[3], seqs[4]})
	ofBen := db.newEdit(editDelete, ben, seqs[5:6])
	require.NoError(t, db.runEdits(db.session(), [][]*edit{{ofAnn, ofBen}}))
	assert.ElementsMatch(t, []uint64{seqs[0], seqs[1], seqs[3], seqs[4]}, ofAnn.changed)
	assert.Equal(t, []byte{3}, contentsOf(t, db, ann))
	assert.Equal(t, []byte{7}, contentsOf(t, db, ben))
}

func TestBatchForManyInboxes(t *testing.T) {
	db := openDB(t, Options{})
	var batch []*put
	for _, id := range []byte{2, 1} {
		for i := range maxLockingBatch {
			batch = append(batch, postsFor(db, numbered(i), inbox.Quota{}, id)...)
		}
	}
	require.NoError(t, db.runPuts(db.session(), batch))
	for i := range maxLockingBatch {
		require.Equal(t, []byte{2, 1}, contentsOf(t, db, numbered(i)))
	}
}
