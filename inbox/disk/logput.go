package disk

import (
	"fmt"

	"github.com/sotto-relay/sotto/inbox"
)

var errMigrating = fmt.Errorf("%w: the log is being converted to a new format, which needs free space on the disk", inbox.ErrStorageFull)

// applyToLog is apply for a log. It decides like inbox.Index.Admit, except that it ignores Quota.SenderTotal.
func (p *put) applyToLog(g *group, id logID) error {
	db := p.db
	now := newStamp(db.clock.wall())
	if p.expires <= db.clock.now() {
		return inbox.ErrExpired
	}
	// A rewrite is never taken back, so its repeat must not be confirmed while it may be waiting for room.
	if !db.committer.mayPostpone() || p.isRewrite && db.engine.stalled() {
		return errDiskFull
	}
	ed := db.catalog.editLog(db.engine, g, id)
	defer ed.close()

	// Much may have expired while the relay was down. What is not in the way is left to Purge.
	for more := !db.clock.inDoubt(); more; {
		expired := ed.purge(now, purgeBatch)
		p.res.Expired = append(p.res.Expired, expired...)
		more = len(expired) == purgeBatch && !p.fits(ed.messages, ed.bytes)
	}
	if p.findRepeat(ed, now); p.res.Repeat || ed.err != nil {
		if p.isRewrite { // If the rewrite had to wait for room, it becomes visible now.
			g.last = db.catalog.index.Last()
		}
		return ed.err
	}
	victims, freed, err := p.checkQuota(ed, now)
	rewrites, rewritten := p.findRewrites(ed, victims)
	if ed.err != nil {
		return ed.err
	} else if err != nil {
		return err
	}
	e := logEntry{header: p.header, data: p.entry.body[p.header.length():]}
	growth := growth{bytes: e.cost() - freed + rewritten, rotates: freed > 0, replaces: len(rewrites) > 0}
	if ed.messages == 0 {
		growth.logs = 1
	} else if p.replacement {
		growth = p.replacing(ed.cost)
	}
	db.catalog.mu.Lock()
	admitted := db.space.admit(growth)
	db.catalog.mu.Unlock()
	if !admitted {
		return inbox.ErrStorageFull
	}
	if err := db.upgrade(); err != nil {
		return err
	}
	if growth.rotates {
		ed.remove(victims...)
	}
	for _, v := range victims {
		p.res.Dropped = append(p.res.Dropped, v.entry(nil))
	}

	db.catalog.mu.Lock()
	defer db.catalog.mu.Unlock()
	for _, r := range rewrites {
		ed.rewrite(r)
		db.space.spend(cost(p.e.To, p.e.From, len(r.new.Data)))
	}
	e.seq = db.catalog.index.Last() + 1
	db.catalog.index.Skip(e.seq)
	p.res.Previous = ed.last
	ed.add(e, p.entry)
	p.entry = draft{} // e.data refers to it, so it cannot be reused
	p.finishWrite(g, e.seq)
	return nil
}

// findRepeat sets the result if the log has the entry already. It removes a copy that is expired or damaged.
func (p *put) findRepeat(ed *logEditor, now stamp) {
	if p.e.ID == (inbox.ID{}) || ed.isNew(p.e.From, p.e.ID) {
		return
	}
	old := ed.find(p.e.From, p.e.ID)
	if old == nil {
		return
	}
	intact := true
	if old.kind&external != 0 && old.seq <= ed.lastWritten() {
		_, intact = ed.external(old)
	}
	switch {
	case ed.err != nil:
	case !now.before(old.deadline()) && p.db.clock.inDoubt() && !p.fits(0, 0): // no new copy would take its place
	case !now.before(old.deadline()):
		p.res.Expired = append(p.res.Expired, old.entry(nil))
		ed.remove(*old)
	case !intact:
		ed.remove(*old)
	default:
		p.res.Seq, p.res.Repeat = old.seq, true
	}
}

// fits reports whether the quota has room for the entry in an inbox of the given size.
func (p *put) fits(messages int, bytes int64) bool {
	q := p.quota
	return (q.Messages <= 0 || messages < q.Messages) && (q.Bytes <= 0 || bytes <= q.Bytes-int64(p.size))
}

// checkQuota returns the entries that must be dropped for the new one, and their cost.
func (p *put) checkQuota(ed *logEditor, now stamp) (victims []logEntry, freed int64, err error) {
	q := p.quota
	var sent int
	var sentBytes int64
	if q.PerSender > 0 || q.SenderBytes > 0 { // this reads the whole log, but the relay sets neither for one
		for e := range ed.entries(0) {
			if e.from == p.e.From && now.before(e.deadline()) {
				sent, sentBytes = sent+1, sentBytes+int64(e.size)
			}
		}
	}
	messages, bytes := ed.messages, ed.bytes
	switch {
	case q.PerSender > 0 && sent >= q.PerSender:
		return nil, 0, inbox.ErrSenderQuota
	case !p.fits(0, 0), !p.fits(messages, bytes) && !q.DropOldest:
		return nil, 0, inbox.ErrInboxFull
	case q.SenderBytes > 0 && sent > 0 && sentBytes > q.SenderBytes-int64(p.size):
		return nil, 0, inbox.ErrSenderQuota
	case p.fits(messages, bytes):
		return nil, 0, nil
	}
	for e := range ed.entries(0) {
		victims, freed = append(victims, e), freed+e.cost()
		if messages, bytes = messages-1, bytes-int64(e.size); p.fits(messages, bytes) {
			return victims, freed, nil
		}
	}
	return victims, ed.cost, nil // the others are damaged
}
