package recordstore

import (
	"slices"
	"sync"
	"time"
)

// One source may take a sixteenth of the room that the other sources have left, and one network an eighth.
const sourceShare, networkShare = 16, 8

// A Listener is a session that is told when other sessions change its key's records.
type Listener struct {
	// Changed must not block or use the Table.
	Changed func()

	ownSerial uint64 // of the index that the session is writing; guarded by ledger.mu
}

// A ledger follows the indexes of all keys, to share out the room and to tell the listeners. It is safe for concurrent use.
type ledger struct {
	limit int64

	mu        sync.Mutex
	keys      map[Key]summary
	used      int64
	sources   map[Source]int64 // also the networks, whose pseudonyms differ from those of their sources
	listeners map[Key][]*Listener
}

// reset forgets all indexes.
func (l *ledger) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys = make(map[Key]summary)
	l.sources = make(map[Source]int64)
	l.used = 0
}

func (l *ledger) get(key Key) (summary, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.keys[key]
	return s, ok
}

// set notes a key's index, or with the zero summary its deletion. Nobody is told of a deletion, because the
// key's devices would at once restore what was erased.
func (l *ledger) set(key Key, s summary) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.keys[key]
	l.charge(old, -old.cost)
	l.charge(s, s.cost)
	if s == (summary{}) {
		delete(l.keys, key)
		return
	}
	l.keys[key] = s
	for _, listener := range l.listeners[key] {
		if s.serial != old.serial && s.serial != listener.ownSerial {
			listener.Changed()
		}
	}
}

// charge is called with mu held.
func (l *ledger) charge(s summary, cost int64) {
	l.used += cost
	for _, source := range []Source{s.source, s.network} {
		l.sources[source] += cost
		if l.sources[source] == 0 {
			delete(l.sources, source)
		}
	}
}

// checkRoom returns an error unless a key's index may grow from old to next. The share of a source or a network does not
// limit its first key.
func (l *ledger) checkRoom(old, next summary) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.limit - (l.used - old.cost)
	exceeds := func(source Source, share int64) bool {
		others := l.sources[source] // its other keys
		if source == old.source || source == old.network {
			others -= old.cost
		}
		return source != Source{} && others > 0 && others+next.cost > (free+others)/share
	}
	switch {
	case next.cost > free:
		return ErrFull
	case exceeds(next.source, sourceShare):
		return ErrShare
	case exceeds(next.network, networkShare):
		return ErrNetworkShare
	}
	return nil
}

// expect keeps a listener from being told of the index with a serial. Zero undoes that.
func (l *ledger) expect(listener *Listener, serial uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if listener != nil {
		listener.ownSerial = serial
	}
}

func (l *ledger) listen(key Key, listener *Listener) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listeners[key] = append(l.listeners[key], listener)
}

func (l *ledger) stopListening(key Key, listener *Listener) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listeners[key] = slices.DeleteFunc(l.listeners[key], func(other *Listener) bool { return other == listener })
	if len(l.listeners[key]) == 0 {
		delete(l.listeners, key)
	}
}

// due returns the keys whose records have expired, and those that need renewing because they stay connected.
func (l *ledger) due(lifetime time.Duration) (expired, connected []Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, s := range l.keys {
		switch age := s.age(); {
		case age < renewStep:
		case l.listeners[key] != nil:
			connected = append(connected, key)
		case age-renewStep > lifetime:
			expired = append(expired, key)
		}
	}
	return expired, connected
}

// each calls visit for each key, with mu held.
func (l *ledger) each(visit func(Key, summary)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, s := range l.keys {
		visit(key, s)
	}
}

func (l *ledger) totals() (keys int, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.keys), l.used
}
