package membership

import (
	"sync"

	"github.com/sotto-relay/sotto/cluster"
)

// recordOverhead is what a record counts in addition to its bytes.
const recordOverhead = 32

// An outbox starts a new batch after batchBytes.
const batchBytes = 256 << 10

// payloads holds buffers that have been sent, as *[]byte.
var payloads = sync.Pool{New: func() any { return new([]byte) }}

// A batch holds the records that are sent as one event.
type batch struct {
	payload []byte
	writes  []cluster.Write
	locals  []any               // one for each record
	unique  map[string]struct{} // the encodings of the records that were added with once
	cost    int                 // cost is what the batch takes of the outbox's window.
}

// An outbox sends records in order. Those that arrive during one send are combined for the next. It
// is safe for concurrent use.
type outbox struct {
	membership *Membership
	ordered    bool               // the value of the header's field queued
	send       func(*batch) error // must see to it that the batch's cost is released
	window     Window

	mu      sync.Mutex
	batches []*batch
	sending bool
}

// push adds a record without waiting. With once, it does nothing if the last batch that has not been
// sent has an equal record.
func (o *outbox) push(r *Record, once bool) {
	if o.membership.Err() != nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	b := o.openBatch()
	start := len(b.payload)
	b.payload = r.appendTo(b.payload)
	if once && b.isDuplicate(b.payload[start:]) {
		b.payload = b.payload[:start]
		return
	}
	b.writes, b.locals = append(b.writes, r.Writes...), append(b.locals, r.Local)
	cost := len(r.Body) + len(r.Data) + recordOverhead
	b.cost += cost
	o.window.Acquire(cost)
	if !o.sending {
		o.sending = true
		o.membership.Go(o.run)
	}
}

func (b *batch) isDuplicate(record []byte) bool {
	if _, ok := b.unique[string(record)]; ok {
		return true
	}
	if b.unique == nil {
		b.unique = make(map[string]struct{})
	}
	b.unique[string(record)] = struct{}{}
	return false
}

func (o *outbox) openBatch() *batch {
	if n := len(o.batches); n > 0 && o.batches[n-1].cost < batchBytes {
		return o.batches[n-1]
	}
	b := &batch{payload: append(Body(*payloads.Get().(*[]byte)), version).Bool(o.ordered)}
	o.batches = append(o.batches, b)
	return b
}

func (o *outbox) run() {
	for b := o.next(); b != nil; b = o.next() {
		if err := o.send(b); err != nil {
			o.membership.end(err)
			return
		}
		if cap(b.payload) <= 2*batchBytes {
			payloads.Put(new(b.payload[:0]))
		}
	}
}

func (o *outbox) next() *batch {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.batches) == 0 {
		o.batches, o.sending = nil, false
		return nil
	}
	b := o.batches[0]
	o.batches[0], o.batches = nil, o.batches[1:]
	return b
}
