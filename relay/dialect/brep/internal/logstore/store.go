package logstore

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

const (
	pageBytes   = 128 << 10 // pageBytes limits the size of the frames in a page, unless it has only one.
	deleteBatch = 1000
)

// A store reads and writes logs in an inbox. Each entry's Data is a frame as it was sent.
type store struct{ inbox.Store }

func addressOf(id logs.ID) inbox.Address {
	return inbox.Address{Realm: relay.RealmLog, Name: string(id[:])}
}

// newEntry returns an entry without an ID. Its sender is in the realm of logs, where not even a released
// relay has a session to tell of its expiry.
func newEntry(to logs.ID, author crypto.PublicKey, data []byte, expires time.Time) *inbox.Entry {
	return &inbox.Entry{
		To: addressOf(to), From: addressOf(logs.ID(author)), Form: frame.FormExtended, Data: data,
		Stored: time.Now(), Expires: expires,
	}
}

// entryOf returns an entry of a log for its readers. The frame's flags are those of the store's entry, because earlier
// releases have stored whatever flags the author had set.
func entryOf(e *inbox.Entry) logs.Entry {
	return logs.Entry{Seq: e.Seq, Frame: withFlags(e.Data, e.Flags)}
}

// isGarbled reports whether an entry is not the frame that was stored. It is damaged, or was read with an optional
// method that bypasses a wrapper, as happens when one embeds a concrete store and decrypts only in Entries.
func isGarbled(e *inbox.Entry) bool {
	f, err := frame.DecodeBrep(e.Data)
	return err != nil || e.ID != inbox.ID{} && f.ID != e.ID
}

func anchorOf(e logs.Entry) logs.Anchor {
	return logs.Anchor{Seq: e.Seq, ID: [16]byte(e.Frame[frame.BrepIDOffset:])}
}

// first returns the oldest entry from a seq on, or nil.
func (s store) first(ctx context.Context, id logs.ID, from uint64) (*inbox.Entry, error) {
	for e, err := range s.Entries(ctx, addressOf(id), from) {
		return e, err
	}
	return nil, nil
}

// find returns the entry that an anchor names, or nil.
func (s store) find(ctx context.Context, id logs.ID, a logs.Anchor) (*inbox.Entry, error) {
	e, err := s.first(ctx, id, a.Seq)
	if e == nil || e.Seq != a.Seq || e.ID != a.ID {
		return nil, err
	}
	return e, nil
}

// latest returns the newest entry from a seq on, or nil. It is for rosters and snapshots, of which a crash
// can leave more than one.
func (s store) latest(ctx context.Context, id logs.ID, from uint64) (latest *inbox.Entry, err error) {
	for e, err := range s.Entries(ctx, addressOf(id), from) {
		if err != nil {
			return nil, err
		}
		latest = e
	}
	if latest == nil && id.Kind() != logs.KindSnapshot {
		return s.hidden(ctx, id, from)
	}
	return latest, nil
}

// hidden returns an expired roster or move from a seq on if the store doubts the clock, and otherwise nil. It stays in
// force, or a removed member could present an older roster and read the entries that a corrected clock brings back.
func (s store) hidden(ctx context.Context, id logs.ID, from uint64) (*inbox.Entry, error) {
	reader, ok := inbox.As[expiry.NewestReader](s.Store)
	if !ok || !expiry.InDoubt(s.Store) {
		return nil, nil
	}
	e, err := reader.Newest(ctx, addressOf(id))
	if e == nil || e.Seq < from {
		return nil, err
	}
	return e, nil
}

// isGone reports whether latest would find no roster. It usually transfers no data.
func (s store) isGone(ctx context.Context, id logs.ID) (bool, error) {
	n, _, err := s.Count(ctx, addressOf(id))
	if n > 0 || err != nil {
		return false, err
	}
	e, err := s.hidden(ctx, id, 0)
	return e == nil && err == nil, err
}

// put stores an entry and waits for its commit.
func (s store) put(ctx context.Context, e *inbox.Entry, q inbox.Quota) (seq uint64, err error) {
	r := s.putAndWait(ctx, e, q)
	return r.Seq, r.Err
}

func (s store) putAndWait(ctx context.Context, e *inbox.Entry, q inbox.Quota) inbox.Result {
	done := make(chan inbox.Result, 1)
	s.Put(ctx, e, q, func(r inbox.Result) { done <- r })
	return <-done
}

// deleteBefore deletes the entries before a seq, oldest first, and returns their number.
func (s store) deleteBefore(ctx context.Context, a inbox.Address, end uint64) (deleted int, err error) {
	for from := uint64(0); ; {
		var seqs []uint64
		for e, err := range s.Entries(ctx, a, from) {
			if err != nil {
				return deleted, err
			}
			if e.Seq >= end || len(seqs) == deleteBatch {
				break
			}
			seqs, from = append(seqs, e.Seq), e.Seq+1
		}
		if len(seqs) == 0 {
			return deleted, nil
		}
		n, err := s.Delete(ctx, a, seqs...)
		if deleted += n; err != nil || len(seqs) < deleteBatch {
			return deleted, err
		}
	}
}

// A page is a run of entries, or a snapshot.
type page struct {
	entries []logs.Entry
	bytes   int
	next    logs.Anchor // next is the anchor after which reading continues.
	atEnd   bool        // the log had no later entry

	backwards bool // it is for the mode logs.Before: atEnd says that there is no earlier entry, and next and bytes are unused
}

func (p *page) isSnapshot() bool {
	return len(p.entries) > 0 && frame.Type(p.entries[0].Frame[frame.BrepTypeOffset]) == frame.TypeSnapshot
}

// hasRoom reports whether the page is neither too full for an entry nor has used up the credit.
func (p *page) hasRoom(e logs.Entry, credit int) bool {
	return len(p.entries) == 0 || p.bytes < credit && p.bytes+len(e.Frame) <= pageBytes
}

// add appends an entry if there is room for it.
func (p *page) add(e logs.Entry, credit int) bool {
	if !p.hasRoom(e, credit) {
		return false
	}
	p.entries, p.bytes, p.next = append(p.entries, e), p.bytes+len(e.Frame), anchorOf(e)
	return true
}

// A pager is a store that reads an anchor and the entries after it at one moment, as those on disk and in PostgreSQL do.
// It may leave a page to Entries by returning errors.ErrUnsupported.
type pager interface {
	Page(ctx context.Context, to inbox.Address, after uint64, maxBytes int) (anchor *inbox.Entry, entries []*inbox.Entry, more bool, err error)
}

// pageAfter returns the entries after an anchor, or the oldest ones for the zero anchor. If the anchor is
// gone, it returns errAnchorGone.
func (s store) pageAfter(ctx context.Context, id logs.ID, after logs.Anchor, credit int) (page, error) {
	pager, ok := inbox.As[pager](s.Store)
	if !ok {
		return s.scanPage(ctx, id, after, credit)
	}
	anchor, entries, more, err := pager.Page(ctx, addressOf(id), after.Seq, min(max(credit, 1), pageBytes))
	if errors.Is(err, errors.ErrUnsupported) {
		return s.scanPage(ctx, id, after, credit)
	}
	if err != nil {
		return page{}, err
	}
	if after != (logs.Anchor{}) && (anchor == nil || anchor.ID != after.ID) {
		return page{}, errAnchorGone
	}
	p := page{next: after, atEnd: !more}
	for _, e := range entries {
		if isGarbled(e) { // only a scan gets past any number of these
			return s.scanPage(ctx, id, after, credit)
		}
		if !p.add(entryOf(e), credit) {
			p.atEnd = false
			break
		}
	}
	return p, nil
}

// scanPage is pageAfter for any store.
func (s store) scanPage(ctx context.Context, id logs.ID, after logs.Anchor, credit int) (page, error) {
	p := page{next: after, atEnd: true}
	for e, err := range s.Entries(ctx, addressOf(id), after.Seq+1) {
		if err != nil {
			return page{}, err
		}
		if len(e.Data) >= frame.BrepHeaderSize && !p.add(entryOf(e), credit) {
			p.atEnd = false
			break
		}
	}
	// Entries passes over what is deleted meanwhile. Nothing was, if the oldest entry concerned is still there.
	oldest := after
	if after == (logs.Anchor{}) {
		if len(p.entries) == 0 {
			return p, nil
		}
		oldest = anchorOf(p.entries[0])
	}
	switch e, err := s.find(ctx, id, oldest); {
	case e != nil || err != nil:
		return p, err
	case oldest == after:
		return page{}, errAnchorGone
	}
	return page{entries: p.entries[:1], bytes: len(p.entries[0].Frame), next: oldest}, nil
}

// A replacer is a store that has room for a replacement when it is full. See the store of package disk.
type replacer interface {
	PutReplacement(ctx context.Context, e *inbox.Entry, urgent bool, done func(inbox.Result))
}

// putReplacement is put for a full store, and for an entry that supersedes all others of its log.
func (s store) putReplacement(ctx context.Context, e *inbox.Entry, urgent bool) (seq uint64, err error) {
	r, ok := inbox.As[replacer](s.Store)
	if !ok {
		return s.put(ctx, e, inbox.Quota{Messages: 1, DropOldest: true})
	}
	done := make(chan inbox.Result, 1)
	r.PutReplacement(ctx, e, urgent, func(r inbox.Result) { done <- r })
	result := <-done
	return result.Seq, result.Err
}
