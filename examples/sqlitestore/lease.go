package sqlitestore

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Leases are in a temporary table in memory, so these methods need not go through the queue.

// Lease implements [inbox.Store].
func (s store) Lease(ctx context.Context, to inbox.Address, until time.Time, seqs ...uint64) (leased []uint64, err error) {
	err = s.db.use(ctx, func(c *conn) error {
		for _, seq := range seqs {
			n, err := c.change(`REPLACE INTO leases SELECT seq, ?4 FROM entries WHERE seq = ?2 AND recipient = ?3 AND `+isVisible,
				now(), encodeSeq(seq), encodeAddress(to), until.UnixMicro())
			if err != nil {
				return err
			}
			if n > 0 {
				leased = append(leased, seq)
			}
		}
		return nil
	})
	return leased, err
}

// Release implements [inbox.Store].
func (s store) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	return s.db.use(ctx, func(c *conn) error {
		for _, seq := range seqs {
			_, err := c.exec(`DELETE FROM leases WHERE seq = (SELECT seq FROM entries WHERE seq = ? AND recipient = ?)`,
				encodeSeq(seq), encodeAddress(to))
			if err != nil {
				return err
			}
		}
		return nil
	})
}
