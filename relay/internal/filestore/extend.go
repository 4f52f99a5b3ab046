package filestore

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// Releases up to 0536fc56 kept a file for 90 days by default. Such a file is called brief. With Config.Extends, it
// gets the current default lifetime.

// uploadSlack is how far the timestamp of a file's last segment may differ from the time at which the file was completed.
// An upload can wait for a day, a daily backup may have copied the segment, and a bucket has its own clock.
const uploadSlack = 25 * time.Hour

// briefStart returns when the file was completed, assuming that it is brief, which means that it expires
// expiry.BriefFiles after its completion.
func (r record) briefStart() time.Time { return time.Unix(r.expires, 0).Add(-expiry.BriefFiles) }

// mayBeBrief reports, without I/O, whether the method extended could change a record.
func (t *table) mayBeBrief(r record) bool {
	return t.config.Extends && r.stage == complete && time.Until(r.briefStart()) <= uploadSlack
}

// extended returns r with the lifetime expiry.Lasting if r has the former default lifetime. Otherwise it returns r unchanged.
func (t *table) extended(ctx context.Context, id fileframe.ID, r record) (record, error) {
	if !t.mayBeBrief(r) {
		return r, nil
	}
	mark, _, err := t.config.State.Get(ctx, linkBucket, string(id[:]))
	if err != nil || r.hasMark(mark) {
		return r, err
	}
	uploaded, err := t.uploadTime(ctx, id, r)
	if err == nil && r.briefStart().Sub(uploaded).Abs() <= uploadSlack {
		r.expires = r.briefStart().Add(expiry.Lasting).Unix()
	}
	return r, err
}

// uploadTime returns the time in a file's note, or else the timestamp of its last segment. It is zero if neither is known.
func (t *table) uploadTime(ctx context.Context, id fileframe.ID, r record) (time.Time, error) {
	note, _, err := t.config.State.Get(ctx, noteBucket, string(id[:]))
	uploaded := decodeNote(note).Time
	if err != nil || !uploaded.IsZero() {
		return uploaded, err
	}
	for s, err := range t.config.Store.List(ctx, r.folderOf(id)) {
		if err != nil {
			return time.Time{}, err
		}
		if s.Stored.After(uploaded) {
			uploaded = s.Stored
		}
	}
	return uploaded, nil
}

// ExtendAll rewrites the records of the brief files with their extended lifetime. Until it has finished, table.get
// extends a brief file whose old expiry has passed.
func (k *Keeper) ExtendAll() {
	extended, err := k.records.extendAll(k.cleaner.ctx)
	k.cleaner.failed(err)
	if extended > 0 {
		k.config.Log.Info("extended the lifetimes of stored files to 100 years", "files", extended)
	}
}

func (t *table) extendAll(ctx context.Context) (count int, err error) {
	for item, err := range t.config.State.Range(ctx, recordBucket, "") {
		if err != nil {
			return count, err
		}
		id, stored, err := decodeItem(item)
		if err != nil { // counting reports it
			continue
		}
		extended, err := t.extended(ctx, id, stored)
		if err == nil && extended != stored {
			if err = t.extend(ctx, id, stored, extended); err == nil {
				count++
			}
		}
		if err != nil {
			return count, err
		}
	}
	return count, nil
}

// extend replaces the record of a file, and gives the file a note if it has none.
func (t *table) extend(ctx context.Context, id fileframe.ID, stored, extended record) error {
	_, err := t.update(ctx, id, func(r *record) error {
		if *r != stored && *r != extended { // it has been erased meanwhile
			return nil
		}
		*r = extended
		if _, hasNote, err := t.config.State.Get(ctx, noteBucket, string(id[:])); hasNote || err != nil {
			return err
		}
		return t.config.State.Put(ctx, noteBucket, string(id[:]), Note{Time: stored.briefStart()}.encode())
	})
	return err
}
