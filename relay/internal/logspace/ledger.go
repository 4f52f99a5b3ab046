package logspace

import (
	"context"
	"log/slog"
	"maps"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

const bucket = "brep-log-room-v1"

// A ledger has the records of all logs in memory, with their sums, and keeps them in a State. It is safe for
// concurrent use, but the record of a log may be written only under that log's lock.
type ledger struct {
	state  inbox.State // nil if nothing is to be kept
	log    *slog.Logger
	loader *mirror.Loader // of read

	mu      sync.Mutex
	records map[logs.ID]Record
	sources map[Source]holding
	all     holding
}

// A holding is a sum of parts.
type holding struct {
	bytes int64
	parts int
}

// read replaces the records with those of the State. In a cluster, the changes of other nodes are applied from then on.
func (l *ledger) read(ctx context.Context) error {
	if l.state == nil {
		return nil
	}
	for id := range l.snapshot() {
		l.set(id, nil)
	}
	return mirror.ReaderOf(l.state)(ctx, bucket, l.apply)
}

func (l *ledger) apply(item inbox.Item, deleted bool) {
	r, err := decodeRecord(item.Value)
	if len(item.Key) != len(logs.ID{}) || err != nil && !deleted {
		l.log.Warn("cannot read which sources hold the room of a log; it counts against no share")
		return
	}
	l.set(logs.ID([]byte(item.Key)), r)
}

// set changes a record in memory.
func (l *ledger) set(id logs.ID, r Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replace(id, r)
}

// replace is set for a caller that holds mu.
func (l *ledger) replace(id logs.ID, r Record) {
	l.count(l.records[id], -1)
	l.count(r, 1)
	if l.records[id] = r; len(r) == 0 {
		delete(l.records, id)
	}
}

func (l *ledger) count(r Record, sign int) {
	for _, p := range r {
		bytes, h := int64(sign)*p.Bytes, l.sources[p.Source]
		l.all = holding{l.all.bytes + bytes, l.all.parts + sign}
		if l.sources[p.Source] = (holding{h.bytes + bytes, h.parts + sign}); h.parts+sign == 0 {
			delete(l.sources, p.Source)
		}
	}
}

func (l *ledger) get(id logs.ID) Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[id]
}

// sums returns what all sources hold, and what one does.
func (l *ledger) sums(s Source) (all, own holding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all, l.sources[s]
}

// update replaces the record of a log with the result of change, which gets the sums for a source and must
// not block. The new record counts at once, so that concurrent updates cannot give out the same room. If it
// cannot be stored, the old one is restored.
func (l *ledger) update(ctx context.Context, id logs.ID, s Source, change func(old Record, all, own holding) Record) error {
	old := l.get(id)
	if _, shared := l.state.(inbox.SharedState); shared { // the last holder's change may not have arrived yet
		value, _, err := l.state.Get(ctx, bucket, string(id[:]))
		if err != nil {
			return err
		}
		old, _ = decodeRecord(value)
	}
	l.mu.Lock()
	l.replace(id, old)
	r := change(old, l.all, l.sources[s])
	l.replace(id, r)
	l.mu.Unlock()

	var err error
	switch {
	case l.state == nil || r.Room() == old.Room():
	case len(r) == 0:
		err = l.state.Delete(ctx, bucket, string(id[:]))
	default:
		err = l.state.Put(ctx, bucket, string(id[:]), r.encode())
	}
	if err != nil {
		l.set(id, old)
	}
	return err
}

// sample returns up to n of the logs that have a record, starting at a random one.
func (l *ledger) sample(n int) (ids []logs.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.records {
		if ids = append(ids, id); len(ids) == n {
			break
		}
	}
	return ids
}

func (l *ledger) snapshot() map[logs.ID]Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.records)
}
