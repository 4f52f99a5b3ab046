package logstore

import (
	"hash/maphash"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A pageKey identifies the entries of a reply, so that its readers can share them.
type pageKey struct {
	log         logs.ID
	typ         frame.Type // a document's snapshots are numbered apart from its entries
	first, last logs.Anchor
	bytes       int
	deletions   uint64 // a hash of the seqs of those that came in a DELETE, since a replacement can look like the original
	private     bool   // only one reader is sent these bytes
}

var deletionSeed = maphash.MakeSeed()

// shared returns the key for a budget.Pool.
func (k pageKey) shared() any {
	if k.private {
		return nil
	}
	return k
}

// A turnMemory is what a read has of the transit budget during one turn.
//
// The store cannot tell the size of a page without loading it. So a load first waits for as much memory as
// the largest entry takes, and exchanges that for the page's real size afterwards. If there is no room for
// the page, it is dropped, and loaded again once there is. Loads therefore never wait for a peer, and
// small pages are sent however many large ones are on their way.
type turnMemory struct {
	read *read
	load budget.Hold
	page budget.Hold
	key  pageKey // key identifies the page that the memory in page is held for.
}

// awaitPage waits for the memory that the read's last turn has lacked, if any.
func (m *turnMemory) awaitPage() (err error) {
	r, s := m.read, m.read.session
	if r.awaited != nil {
		m.key, r.awaited = *r.awaited, nil
		m.page, err = s.keeper.Pages.Hold(s.conn.Context(), s.conn.Source(), m.key.shared(), m.key.bytes)
	}
	return err
}

// beginLoad must be called before entries are read from the store.
func (m *turnMemory) beginLoad() (err error) {
	if s := m.read.session; m.load.Size() == 0 {
		m.load, err = s.keeper.Loads.Hold(s.conn.Context(), s.conn.Source(), nil, s.loadBytes())
	}
	return err
}

// loadBytes returns the most memory that one page can take.
func (s *Session) loadBytes() int { return max(s.maxEntry, pageBytes) }

func (m *turnMemory) endLoad() { m.load.Release() }

// fit returns p or a shorter page for which there is memory. If there is none even for one entry, it
// returns the zero page, and the read's next turn waits for that memory.
func (m *turnMemory) fit(p page) (_ page, ok bool) {
	if m.reserve(p.entries) {
		return p, true
	}
	if short := p.shortened(sendq.SmallPageBytes); len(short.entries) < len(p.entries) && m.reserve(short.entries) {
		return short, true
	}
	m.read.awaited = new(m.keyOf(p.part(1)))
	return page{}, false
}

// reserve reports whether entries can be sent now.
func (m *turnMemory) reserve(entries []logs.Entry) bool {
	if logs.BodySize(entries) <= sendq.SmallPageBytes {
		m.page.Release()
		return true
	}
	s, key := m.read.session, m.keyOf(entries)
	if m.page.Size() > 0 && key == m.key {
		return true
	}
	hold, err := s.keeper.Pages.TryHold(s.conn.Source(), key.shared(), key.bytes)
	if err == nil {
		m.page.Release()
		m.page, m.key = hold, key
	}
	return err == nil
}

func (m *turnMemory) keyOf(entries []logs.Entry) pageKey {
	r := m.read
	key := pageKey{
		log: r.tail.log, typ: frame.Type(entries[0].Frame[frame.BrepTypeOffset]),
		first: anchorOf(entries[0]), last: anchorOf(entries[len(entries)-1]), bytes: logs.BodySize(entries),
		private: r.mode == logs.Part || !r.session.conn.SharesPages(),
	}
	for _, e := range entries {
		if cameInDelete(e) {
			key.deletions = maphash.Comparable(deletionSeed, [2]uint64{key.deletions, e.Seq})
		}
	}
	return key
}

func (m *turnMemory) release() {
	m.load.Release()
	m.page.Release()
}

// part returns the n entries that a reader needs first.
func (p page) part(n int) []logs.Entry {
	if p.backwards {
		return p.entries[len(p.entries)-n:]
	}
	return p.entries[:n]
}

// shortened returns the part of a page whose entries take at most limit bytes in a reply, or one entry.
func (p page) shortened(limit int) page {
	n := 1
	for n < len(p.entries) && logs.BodySize(p.part(n+1)) <= limit {
		n++
	}
	short := page{entries: slices.Clone(p.part(n)), next: anchorOf(p.entries[n-1])} // the rest must not stay in memory
	for _, e := range short.entries {
		short.bytes += len(e.Frame)
	}
	return short
}
