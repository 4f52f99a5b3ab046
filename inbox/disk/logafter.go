package disk

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// Page returns the durable entries of a log that follow the Seq after, and reports whether there may be more. The page
// has at most maxBytes of Data, unless it has only one entry. anchor is the entry with that Seq, without its Data,
// or nil if it is gone. If it is there, nothing between it and the end of the page was trimmed.
//
// It reads only the usual case. The error is errors.ErrUnsupported for an inbox that is not in the format of logs, and
// if an entry turns out to be damaged or gone. Entries gets past those.
func (s store) Page(
	ctx context.Context, to inbox.Address, after uint64, maxBytes int,
) (*inbox.Entry, []*inbox.Entry, bool, error) {
	err := s.engine.check(ctx)
	if err != nil {
		return nil, nil, false, err
	}
	id, isLog := logOf(to)
	if !isLog || s.catalog.isUnmigrated(to) {
		return nil, nil, false, errors.ErrUnsupported
	}
	p := forwardPage{after: after, last: s.committer.durable.Load(), room: maxBytes}
	err = s.viewLog(id, func(v *logView) {
		v.bad = func(error) error { return errors.ErrUnsupported }
		p.list(s, v)
		if v.err == nil && len(p.external) > 0 && !p.loadExternal(v) {
			v.err = errors.ErrUnsupported
		}
	})
	if err != nil {
		return nil, nil, false, err
	}
	return p.anchor, p.entries, p.more, nil
}

// A forwardPage is the state of a call of Page.
type forwardPage struct {
	after, last uint64
	room        int

	anchor   *inbox.Entry
	entries  []*inbox.Entry
	external []externalEntry // external lists the entries that still lack their Data.
	more     bool
}

type externalEntry struct {
	*inbox.Entry
	size int
}

// list finds the anchor and the entries with one iterator, which shows the log at one moment.
func (p *forwardPage) list(s store, v *logView) {
	now := s.clock.now()
	for e := range v.entries(p.after) {
		s.catalog.mu.Lock()
		visible := s.isVisibleAt(&e, now)
		s.catalog.mu.Unlock()
		switch {
		case e.seq > p.last:
			return
		case !visible:
		case e.seq == p.after:
			p.anchor = e.entry(nil)
		case len(p.entries) > 0 && e.size > p.room:
			p.more = true
			return
		default:
			entry := e.entry(bytes.Clone(e.data))
			p.entries = append(p.entries, entry)
			p.room -= e.size
			if e.kind&external != 0 {
				p.external = append(p.external, externalEntry{entry, e.size})
			}
		}
	}
}

// loadExternal reads the data that is stored in parts, and reports whether all of it is there. The parts are close to
// each other, so one iterator is much cheaper than a lookup of each.
func (p *forwardPage) loadExternal(v *logView) bool {
	first, last := p.external[0], p.external[len(p.external)-1]
	bounds := &pebble.IterOptions{LowerBound: partKey(first.Seq, 0), UpperBound: partKey(last.Seq, parts(last.size))}
	it, err := v.engine.pebble.NewIter(bounds)
	if err != nil {
		return false
	}
	defer it.Close()
	get := func(key []byte, use func([]byte) error) error {
		if !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
			return pebble.ErrNotFound
		}
		body, err := bodyAt(it)
		if err != nil {
			return err
		}
		return use(body)
	}
	for _, e := range p.external {
		e.Data, err = readParts(get, e.Seq, e.size)
		if err != nil {
			return false
		}
	}
	return true
}
