package sqlitestore

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
)

// Delete implements [inbox.Store].
func (s store) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	recipient, seqs, deleted := encodeAddress(to), slices.Clone(seqs), 0
	err := s.db.write(ctx, 8*len(seqs), func(c *conn) error {
		for _, seq := range seqs {
			n, err := c.change(`DELETE FROM entries WHERE seq = ? AND recipient = ?`, encodeSeq(seq), recipient)
			if err != nil {
				return err
			}
			deleted += n
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return deleted, nil
}

// Purge implements [inbox.Store]. It works in steps, between which others can use the database.
func (s store) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (purged int, err error) {
	for purged < limit {
		step := min(limit-purged, 128)
		var removed []*inbox.Entry
		err := s.db.write(ctx, 0, func(c *conn) (err error) {
			removed, err = removeSelected(c.query(selectHeaders+`WHERE expires <= ? LIMIT ?`, now(), step))
			return err
		})
		if err != nil {
			return purged, err
		}
		purged += len(removed)
		if expired != nil {
			for _, e := range removed {
				expired(e)
			}
		}
		if len(removed) < step {
			break
		}
	}
	return purged, nil
}

// removeSelected deletes the entries of a query, and returns them so that their senders can be told.
func removeSelected(q selection) (removed []*inbox.Entry, err error) {
	err = q.eachEntry(func(e *inbox.Entry, _ int) bool {
		removed = append(removed, e)
		return true
	})
	if err != nil {
		return nil, err
	}
	return removed, remove(q.conn, removed)
}

func remove(c *conn, entries []*inbox.Entry) error {
	for _, e := range entries {
		if _, err := c.exec(`DELETE FROM entries WHERE seq = ?`, e.Seq); err != nil {
			return err
		}
	}
	return nil
}
