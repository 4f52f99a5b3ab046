package postgres

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/retry"
)

// extendBatch is how many entries Extend changes in one transaction. Each entry may need a lock.
const extendBatch = maxLockingBatch

// selectDue returns the entries that expire next and, for letters, the first bytes of their data. Extend, not the
// query, chooses which entries to extend, so that no statement has to skip an unbounded number of rows.
const selectDue = `
	SELECT inbox, seq, header, CASE WHEN get_byte(inbox, 0) = $4 THEN substring(data FOR $5) END
	FROM entries WHERE due > $1 AND due < $2 AND due < 9223372036854775807 ORDER BY due FETCH FIRST ($3) ROWS WITH TIES`

// Extend implements [expiry.Extender]. It begins with the entries that expire first.
func (st store) Extend(ctx context.Context, letters, logs bool, before time.Time) error {
	db, s := st.db, st.db.session()
	for after, count := int64(math.MinInt64), 0; ; {
		began := time.Now()
		due, err := collect(ctx, s, &db.scans, scanEntryWithData, selectDue,
			after, nanos(before), extendBatch, int(expiry.LetterRealm), expiry.TypeOffset+1)
		if err != nil {
			return err
		}
		var edits []*edit
		for _, e := range due {
			isLetter := expiry.IsSealedLetter(e.To, e.Data) && expiry.IsBriefLetter(e.To, e.Stored, e.Expires)
			if letters && isLetter || logs && e.To.Realm == expiry.LogRealm {
				extension := db.newEdit(editExtend, e.To, []uint64{e.Seq})
				extension.until = nanos(db.now().Add(expiry.Lasting))
				edits = append(edits, extension)
			}
		}
		for batch := range slices.Chunk(edits, extendBatch) {
			if err := db.edits.do(ctx, s, batch, maxBatchBytes); err != nil {
				return err
			}
		}
		count += len(edits)
		if len(due) < extendBatch {
			if count > 0 {
				db.o.Logger.Info("extended the lifetimes of letters and logs to 100 years", "entries", count)
			}
			return nil
		}
		if !retry.Sleep(ctx, time.Since(began)) {
			return ctx.Err()
		}
		after = nanos(due[len(due)-1].Expires)
	}
}

// scanEntryWithData converts the columns inbox, seq, header and data.
func scanEntryWithData(row pgx.CollectableRow) (*inbox.Entry, error) {
	var key, header, data []byte
	var seq int64
	if err := row.Scan(&key, &seq, &header, &data); err != nil {
		return nil, err
	}
	e, err := parseEntry(key, seq, header)
	if err == nil {
		e.Data = data
	}
	return e, err
}

// extendEntries sets the expiry of entries. It does not update inboxes.next_due, which is only a lower bound. The
// expiry is at offset 30 of a header; see appendHeader.
const extendEntries = `
	UPDATE entries SET due = $3, header = overlay(header PLACING $4 FROM 31)
	WHERE ctid = ANY (ARRAY (
		SELECT (SELECT ctid FROM entries WHERE inbox = k.inbox AND seq = k.seq)
		FROM unnest($1::bytea[], $2::bigint[]) k (inbox, seq)))`

// queueExtensions adds one statement for all extensions, each of which names one entry. All entries get the expiry of
// the last extension.
func queueExtensions(b *pgx.Batch, extensions []*edit) {
	until := extensions[len(extensions)-1].until
	b.Queue(extendEntries,
		column(extensions, func(e *edit) []byte { return e.inbox }),
		column(extensions, func(e *edit) int64 { return e.seqs[0] }),
		until, appendTime(nil, time.Unix(0, until)))
}
