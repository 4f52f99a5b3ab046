package disk

import (
	"slices"

	"github.com/sotto-relay/sotto/inbox"
)

// A logEditor changes a log, in the catalog and in a group's batch. Only op.apply may use one, and must
// close it. Its methods read the disk, so unless they say otherwise, the caller must not hold catalog.mu.
type logEditor struct {
	logView
	catalog *catalog
	group   *group
}

// editLog returns an editor for a log, which need not exist.
func (c *catalog) editLog(e *engine, g *group, id logID) *logEditor {
	l := c.logs.byID[id]
	if l == nil {
		l = &logInfo{id: id}
	}
	// An I/O error may pass, so it must not make the editor give up entries.
	return &logEditor{logView{logInfo: l, engine: e, bad: e.skipDamage}, c, g}
}

// add appends an entry, whose Seq must be greater than all others. body is its value without the trailer.
// The caller holds catalog.mu.
func (ed *logEditor) add(e logEntry, body draft) {
	h, deadline := ed.logHead, e.deadline()
	if h.messages == 0 {
		h = logHead{first: e.seq, oldest: e.stored, due: deadline, latest: deadline}
	}
	e.previous, e.early = h.last, deadline.before(h.latest)
	key := ed.id.entryKey(e.seq)
	_ = ed.group.batch.Set(key, body.extend(e.appendTrailer).seal(key), nil)
	if e.id != (inbox.ID{}) {
		key = ed.id.idKey(e.from, e.id)
		_ = ed.group.batch.Set(key, seqValue(e.seq, key), nil)
		ed.catalog.logs.runs.added(runOf(ed.id, e.from, e.id))
	}
	if e.early {
		key = ed.id.earlyKey(deadline, e.seq)
		_ = ed.group.batch.Set(key, seal(nil, key), nil)
	} else {
		h.latest = deadline
	}
	h.messages, h.bytes, h.cost = h.messages+1, h.bytes+int64(e.size), h.cost+e.cost()
	h.last, h.due = e.seq, earlier(h.due, deadline)
	ed.added = append(ed.added, e)
	ed.update(h)
}

// update replaces the log's head. The caller holds catalog.mu.
func (ed *logEditor) update(h logHead) {
	if h.messages == 0 {
		h, ed.added, ed.replaced, ed.removed = logHead{}, nil, nil, nil
		_ = ed.group.batch.Delete(ed.id.prefix(headSpace), nil)
	}
	ed.catalog.setHead(ed.logInfo, h)
	ed.catalog.logs.changed[ed.logInfo], ed.catalog.logs.unwritten[ed.logInfo] = true, true
}

// remove deletes different entries of the log. If no readable entry remains, it also gives up the damaged ones.
func (ed *logEditor) remove(gone ...logEntry) {
	if ed.messages == 0 {
		return
	}
	h, removed := ed.logHead, slices.Clone(ed.removed)
	for _, e := range gone {
		ed.deleteKeys(&e)
		h.messages, h.bytes, h.cost = h.messages-1, h.bytes-int64(e.size), h.cost-e.cost()
		removed = append(removed, e.seq)
	}
	slices.Sort(removed)
	ed.catalog.freed.Add(ed.cost - h.cost)
	if h.messages > 0 {
		ed.advance(&h, removed)
	}
	kept, _ := slices.BinarySearch(removed, h.first)

	ed.catalog.mu.Lock()
	defer ed.catalog.mu.Unlock()
	for _, e := range gone {
		delete(ed.catalog.logs.leases, e.seq)
	}
	ed.removed = removed[kept:]
	ed.update(h)
}

// advance moves a head to the first entry that is not removed, so that no read has to pass the deleted keys.
func (ed *logEditor) advance(h *logHead, removed []uint64) {
	for e := range ed.entries(0) {
		if _, found := slices.BinarySearch(removed, e.seq); !found {
			h.first, h.oldest = e.seq, e.stored
			return
		}
	}
	if ed.err == nil {
		h.messages = 0
	}
}

func (ed *logEditor) deleteKeys(e *logEntry) {
	b := ed.group.batch
	_ = b.Delete(ed.id.entryKey(e.seq), nil)
	if e.id != (inbox.ID{}) {
		_ = b.Delete(ed.id.idKey(e.from, e.id), nil)
	}
	if e.early {
		_ = b.Delete(ed.id.earlyKey(e.deadline(), e.seq), nil)
	}
	for i := range parts(e.size) {
		_ = b.Delete(partKey(e.seq, i), nil)
	}
}

// delete removes the entries with the given numbers, and returns how many there were.
func (ed *logEditor) delete(seqs []uint64) int {
	var gone []logEntry
	for _, seq := range slices.Compact(slices.Sorted(slices.Values(seqs))) {
		if e := ed.get(seq); e != nil {
			gone = append(gone, *e)
		}
	}
	if len(gone) > 0 {
		ed.remove(gone...)
	}
	return len(gone)
}

// purge removes up to limit expired entries, and returns them.
func (ed *logEditor) purge(now stamp, limit int) (expired []*inbox.Entry) {
	if ed.messages == 0 || now.before(ed.due) {
		return nil
	}
	var gone []logEntry
	due := ed.expired(now, func(e logEntry) bool {
		if len(gone) == limit {
			return false
		}
		gone, expired = append(gone, e), append(expired, e.entry(nil))
		return true
	})
	if ed.err != nil {
		return nil
	}
	if ed.remove(gone...); ed.messages > 0 {
		h := ed.logHead
		h.due = due
		ed.catalog.mu.Lock()
		defer ed.catalog.mu.Unlock()
		ed.update(h)
	}
	return expired
}
