package sqlitestore

import (
	"context"

	"github.com/sotto-relay/sotto/inbox"
)

// Put implements [inbox.Store]. It ignores the context, since it does not wait.
func (s store) Put(_ context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.newPut(e, q).submit(s.db.queue, done)
}

// PutAndReplace implements [inbox.Rewriter].
func (s store) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) inbox.Result {
	p := s.newPut(e, q)
	for _, r := range replacements {
		p.replacements = append(p.replacements, replacement{seq: r.Seq, id: r.ID, flags: r.Flags, data: encodeBytes(r.Data)})
	}
	answer := make(chan inbox.Result, 1)
	p.submit(s.db.queue, func(r inbox.Result) { answer <- r })
	select {
	case r := <-answer:
		return r
	case <-ctx.Done():
		return inbox.Result{Err: ctx.Err()}
	}
}

// A put is an entry on its way into the database. It has a copy of the data, because the relay reuses that
// memory as soon as Put returns.
type put struct {
	realm           inbox.Realm
	to, from        []byte
	id              inbox.ID
	form, flags     uint8
	stored, expires int64
	data            []byte

	replacements []replacement
	quota        inbox.Quota
	maxBytes     int64 // of the store
}

type replacement struct {
	seq   uint64
	id    inbox.ID
	flags uint8
	data  []byte
}

func (s store) newPut(e *inbox.Entry, q inbox.Quota) *put {
	return &put{
		realm: e.To.Realm, to: encodeAddress(e.To), from: encodeAddress(e.From), id: e.ID, form: e.Form, flags: e.Flags,
		stored: e.Stored.UnixMicro(), expires: encodeExpiry(e.Expires), data: encodeBytes(e.Data),
		quota: q, maxBytes: s.db.options.MaxBytes,
	}
}

func (p *put) submit(q *queue, done func(inbox.Result)) {
	var result inbox.Result
	c := change{size: len(p.data)}
	for _, r := range p.replacements {
		c.size += len(r.data)
	}
	c.apply = func(c *conn) error { return p.apply(c, &result) }
	c.done = func(err error) {
		if err != nil {
			result = inbox.Result{Err: err} // all that it reported has been rolled back
		}
		done(result)
	}
	if err := q.add(c, putLimit); err != nil {
		c.done(err)
	}
}

// apply stores the entry, or puts the reason for refusing it into r. It returns only errors of the database.
func (p *put) apply(c *conn, r *inbox.Result) (err error) {
	now := now()
	if p.expires <= now {
		r.Err = inbox.ErrExpired
		return nil
	}
	// From here on the inbox has only live entries, which are those that count for repeats and quotas.
	r.Expired, err = removeSelected(c.query(selectHeaders+`WHERE recipient = ? AND expires <= ?`, p.to, now))
	if err != nil {
		return err
	}
	r.Seq, err = p.findRepeat(c)
	if r.Seq != 0 || err != nil {
		r.Repeat = true
		return err
	}
	plan, err := p.plan(c, now)
	if plan.refusal != nil || err != nil {
		r.Err = plan.refusal
		return err
	}
	r.Dropped = plan.dropped
	if err := remove(c, plan.dropped); err != nil {
		return err
	}
	for _, with := range plan.replacements {
		_, err := c.exec(`UPDATE entries SET flags = ?, size = ?, data = ? WHERE seq = ?`,
			with.flags, len(with.data), with.data, with.seq)
		if err != nil {
			return err
		}
	}
	r.Seq, err = p.insert(c)
	return err
}

// findRepeat returns the number of the entry that p repeats, or zero.
func (p *put) findRepeat(c *conn) (seq uint64, err error) {
	if p.id == (inbox.ID{}) {
		return 0, nil
	}
	err = c.query(`SELECT seq FROM entries WHERE recipient = ? AND sender = ? AND id = ?`, p.to, p.from, p.id[:]).scan(&seq)
	return seq, err
}

func (p *put) insert(c *conn) (uint64, error) {
	result, err := c.exec(`
		INSERT INTO entries (realm, recipient, sender, id, form, flags, stored, expires, counted, size, data)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
		p.realm, p.to, p.from, p.id[:], p.form, p.flags, p.stored, p.expires, p.quota.SenderTotal > 0, len(p.data), p.data)
	if err != nil {
		return 0, err
	}
	seq, err := result.LastInsertId()
	return uint64(seq), err
}
