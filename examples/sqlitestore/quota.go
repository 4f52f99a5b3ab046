package sqlitestore

import (
	"slices"

	"github.com/sotto-relay/sotto/inbox"
)

// A plan says what a put will do. Making it changes nothing, so a refused put needs no rollback.
type plan struct {
	refusal      error
	dropped      []*inbox.Entry // to make room
	replacements []replacement  // those that have an entry to replace
	growth       int64          // of the store, in bytes
}

func (p *put) plan(c *conn, now int64) (plan, error) {
	over, err := p.exceedsSenderQuota(c, now)
	if over || err != nil {
		return plan{refusal: inbox.ErrSenderQuota}, err
	}
	pl := plan{growth: entryCost(len(p.data))}
	if err := p.planRoom(c, &pl); err != nil || pl.refusal != nil {
		return pl, err
	}
	if err := p.planReplacements(c, &pl); err != nil {
		return pl, err
	}
	// A full store accepts what does not make it larger, so that chats go on and their entries can be deleted.
	used, err := inboxUsage(c)
	if pl.growth > 0 && used+pl.growth > p.maxBytes {
		pl.refusal = inbox.ErrStorageFull
	}
	return pl, err
}

func (p *put) exceedsSenderQuota(c *conn, now int64) (bool, error) {
	q := p.quota
	var messages, total int
	var bytes int64
	if q.PerSender > 0 || q.SenderBytes > 0 {
		err := c.query(`SELECT count(*), coalesce(sum(size), 0) FROM entries WHERE recipient = ? AND sender = ?`,
			p.to, p.from).scan(&messages, &bytes)
		if err != nil {
			return false, err
		}
	}
	if q.SenderTotal > 0 {
		err := c.query(`SELECT count(*) FROM entries WHERE counted AND sender = ? AND expires > ?`, p.from, now).scan(&total)
		if err != nil {
			return false, err
		}
	}
	tooMany := q.PerSender > 0 && messages >= q.PerSender || q.SenderTotal > 0 && total >= q.SenderTotal
	tooLarge := q.SenderBytes > 0 && messages > 0 && bytes+int64(len(p.data)) > q.SenderBytes
	return tooMany || tooLarge, nil
}

// planRoom applies the quota of the recipient.
func (p *put) planRoom(c *conn, pl *plan) error {
	q, size := p.quota, int64(len(p.data))
	var messages int
	var bytes int64
	if err := c.query(`SELECT messages, bytes FROM inboxes WHERE recipient = ?`, p.to).scan(&messages, &bytes); err != nil {
		return err
	}
	fits := func() bool {
		return (q.Messages <= 0 || messages < q.Messages) && (q.Bytes <= 0 || bytes+size <= q.Bytes)
	}
	if fits() {
		return nil
	}
	if !q.DropOldest || q.Bytes > 0 && size > q.Bytes {
		pl.refusal = inbox.ErrInboxFull
		return nil
	}
	return c.query(selectHeaders+`WHERE recipient = ? ORDER BY seq`, p.to).eachEntry(func(e *inbox.Entry, size int) bool {
		pl.dropped = append(pl.dropped, e)
		pl.growth -= entryCost(size)
		messages--
		bytes -= int64(size)
		return !fits()
	})
}

func (p *put) planReplacements(c *conn, pl *plan) error {
	for _, r := range p.replacements {
		if slices.ContainsFunc(pl.dropped, func(e *inbox.Entry) bool { return e.Seq == r.seq }) {
			continue
		}
		target := c.query(selectHeaders+`WHERE seq = ? AND recipient = ? AND id = ? AND flags = 0`,
			encodeSeq(r.seq), p.to, r.id[:])
		err := target.eachEntry(func(_ *inbox.Entry, size int) bool {
			pl.replacements = append(pl.replacements, r)
			pl.growth += int64(len(r.data) - size)
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}
