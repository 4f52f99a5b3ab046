package disk

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A put is the op of [store.Put].
type put struct {
	db      *DB
	done    func(inbox.Result)
	e       inbox.Entry // without Data
	size    int         // size is the length of the entry's Data.
	quota   inbox.Quota
	expires time.Duration
	header  header

	replacement, urgent bool // see store.PutReplacement

	isRewrite bool // see store.PutAndReplace
	rewrites  []*inbox.Entry

	// The values as they will be stored, but for the keys' share of their sums.
	// There are parts if the data does not stand in the entry.
	entry draft
	parts []draft

	stored bool
	res    inbox.Result
}

// newPut returns an empty put, if possible a finished one with its buffer.
func (db *DB) newPut() *put {
	if p, ok := db.puts.Get().(*put); ok {
		return p
	}
	return &put{db: db}
}

// A draft is a value that lacks the key's share of its sum, and has room for it.
type draft struct {
	body []byte
	sum  sealer
}

func newDraft(body []byte) draft { return draft{body, newSealer(body)} }

// extend returns the draft with what add appends to its body.
func (d draft) extend(add func([]byte) []byte) draft {
	body := add(d.body)
	return draft{body, sealer{crc32.Update(d.sum.sum, castagnoli, body[len(d.body):])}}
}

func (d draft) seal(key []byte) []byte { return d.sum.seal(d.body, key) }

var (
	errName   = errors.New("disk: name or data is too long")
	errBehind = fmt.Errorf("%w: the disk cannot keep up; try again later", inbox.ErrStorageFull)
)

// Put implements [inbox.Store].
func (s store) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	p := s.newPut()
	p.done, p.quota = done, q
	s.submit(ctx, p, e)
}

// PutReplacement is Put for an entry of a log whose other entries the caller deletes afterwards, such as a group's
// roster. A full store accepts it within the limits of spec inbox.md, of which an urgent one may use the last.
func (s store) PutReplacement(ctx context.Context, e *inbox.Entry, urgent bool, done func(inbox.Result)) {
	p := s.newPut()
	p.done, p.replacement, p.urgent = done, true, urgent
	s.submit(ctx, p, e)
}

func (s store) submit(ctx context.Context, p *put, e *inbox.Entry) {
	if e.To.Realm == logRealm {
		s.migration.Do(s.migrate)
	}
	p.e.Turn = e.Turn // also if it is refused here
	switch err := ctx.Err(); {
	case err != nil:
		p.res.Err = err
	case len(e.To.Name) > maxName || len(e.From.Name) > maxName || len(e.Data) > maxData:
		p.res.Err = errName
	case !s.committer.queue.reserve(len(e.Data)):
		p.res.Err = errBehind
	default:
		p.encode(e)
	}
	s.committer.submit(p)
}

// encode makes the values: here, since it takes too long for the one goroutine
// that commits.
func (p *put) encode(e *inbox.Entry) {
	c := &p.db.clock
	p.expires = c.expiry(e.Expires)
	h := &p.header
	*h = header{
		form: e.Form, flags: e.Flags, id: e.ID, to: e.To, from: e.From,
		stored: newStamp(c.fix(e.Stored)), expires: newStamp(c.fix(e.Expires)), size: len(e.Data),
	}
	if p.quota.SenderTotal > 0 {
		h.kind |= counted
	}
	p.e = *e
	if n := parts(len(e.Data)); n == 0 {
		b := slices.Grow(p.entry.body, h.length()+len(e.Data)+logTrailerSize+sumSize)
		p.entry = newDraft(append(h.append(b), e.Data...))
	} else {
		h.kind |= external
		p.entry = newDraft(h.append(slices.Grow(p.entry.body, h.length()+logTrailerSize+sumSize)))
		p.parts = make([]draft, 0, n)
		for part := range slices.Chunk(e.Data, partSize) {
			p.parts = append(p.parts, newDraft(append(make([]byte, 0, len(part)+sumSize), part...)))
		}
	}
	p.size, p.e.Data = len(e.Data), nil // the caller's
}

func (p *put) apply(g *group) {
	id, isLog := logOf(p.e.To)
	c := &p.db.catalog
	switch {
	case p.res.Err != nil:
	case !p.e.After.Passed():
		p.res.Err = inbox.ErrOutOfTurn
	case !isLog:
		p.res.Err = p.applyToInbox(g, false)
	case !c.isUnmigrated(p.e.To):
		p.res.Err = p.applyToLog(g, id)
	case c.logs.byID[id] == nil && !p.isRewrite:
		p.res.Err = p.applyToInbox(g, true)
	default:
		p.res.Err = errMigrating
	}
	p.e.Turn.Decide(p.res.Err)
}

// applyToInbox adds the entry to the index.
func (p *put) applyToInbox(g *group, isLog bool) error {
	db := p.db
	db.catalog.mu.Lock()
	defer db.catalog.mu.Unlock()
	a := p.admit()
	for _, rec := range a.Expired {
		db.catalog.forget(g, rec)
		p.res.Expired = append(p.res.Expired, entry(rec, nil))
	}
	if a.Repeat != nil {
		p.res.Seq, p.res.Repeat = a.Repeat.Seq, true
		return nil
	}
	if a.Err != nil {
		return a.Err
	}
	more := growth{bytes: cost(p.e.To, p.e.From, p.size), messages: 1 - len(a.Dropped), rotates: isLog && len(a.Dropped) > 0}
	for _, rec := range a.Dropped {
		more.bytes -= costOf(rec)
	}
	if isLog && p.replacement {
		if n, bytes := db.catalog.index.Count(p.e.To, 0); n > 0 {
			more = p.replacing(cost(p.e.To, p.e.From, int(bytes)))
		}
	}
	if !db.space.admit(more) {
		db.catalog.index.Withdraw(&p.e, p.quota)
		return inbox.ErrStorageFull
	}
	for _, rec := range a.Dropped {
		db.catalog.remove(g, rec)
		p.res.Dropped = append(p.res.Dropped, entry(rec, nil))
	}
	rec := db.catalog.index.Add(&p.e, p.size, p.expires, p.quota, p.header.kept())
	db.catalog.used += costOf(rec)
	key := seqKey(entrySpace, rec.Seq)
	_ = g.batch.Set(key, p.entry.seal(key), nil) // a batch in memory does not fail
	p.finishWrite(g, rec.Seq)
	return nil
}

// admit is Index.Admit, but keeps expired entries while the clock is in doubt. The caller holds catalog.mu.
func (p *put) admit() inbox.Admission[kept] {
	index, now := &p.db.catalog.index, p.db.clock.now()
	if !p.db.clock.inDoubt() || p.expires <= now {
		return index.Admit(&p.e, p.size, p.expires, p.quota, now)
	}
	const beforeAnyExpiry = math.MinInt64
	a := index.Admit(&p.e, p.size, p.expires, p.quota, beforeAnyExpiry)
	if hidden := a.Repeat; hidden != nil && hidden.Expires <= now { // it may never be delivered, so the new copy replaces it
		index.Remove(hidden)
		a = index.Admit(&p.e, p.size, p.expires, p.quota, beforeAnyExpiry)
		a.Expired = append(a.Expired, hidden)
	}
	return a
}

// replacing returns the growth by a replacement, once entries with the given cost have been deleted.
func (p *put) replacing(old int64) growth {
	written := cost(p.e.To, p.e.From, p.size)
	g := growth{bytes: written - old, replaces: true}
	if p.urgent {
		g.overdraws = written
	}
	return g
}

// finishWrite writes the parts of an entry that has been added, and accounts for it.
func (p *put) finishWrite(g *group, seq uint64) {
	p.db.committer.recordSeq(g, seq)
	p.db.space.spend(cost(p.e.To, p.e.From, p.size))
	p.res.Seq, g.last, p.stored = seq, seq, true
	for i, part := range p.parts {
		key := partKey(seq, i)
		_ = g.batch.Set(key, part.seal(key), nil)
	}
}

func (p *put) finish(err error) {
	p.db.committer.queue.release(p.size)
	if p.res.Repeat && p.db.committer.wasTakenBack(p.res.Seq) {
		err = inbox.ErrStorageFull
	}
	if err != nil && p.res.Err == nil { // what it pushed out is gone all the same
		p.res.Seq, p.res.Previous, p.res.Repeat, p.res.Err = 0, 0, false, err
		p.e.Turn.Decide(err)
	}
	p.done(p.res)
	*p = put{db: p.db, entry: draft{body: p.entry.body[:0]}}
	p.db.puts.Put(p)
}
