package history

import (
	"runtime"
	"sync"
	"weak"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// openLogs holds the one Log that a client has for each ID, for as long as the application refers to it or it has unconfirmed
// entries. With a writer for each call of Open, a busy client would have more runs at once than a cursor remembers.
type openLogs struct {
	mu   sync.Mutex
	logs map[logs.ID]weak.Pointer[Log]
}

func openLogsOf(parts *extension.Parts) *openLogs {
	parts.Logs.CompareAndSwap(nil, &openLogs{logs: make(map[logs.ID]weak.Pointer[Log])})
	return parts.Logs.Load().(*openLogs)
}

// share returns the Log that has the ID of l. If there is none, it gives l a writer and returns that.
func (o *openLogs) share(l *Log) *Log {
	o.mu.Lock()
	defer o.mu.Unlock()
	shared := o.logs[l.id].Value()
	if shared == nil {
		l.writer = newWriter(l)
		o.logs[l.id] = weak.Make(l)
		runtime.AddCleanup(l, o.forget, l.id)
		return l
	}
	if l.foundEmpty.Load() { // it may have been erased meanwhile; the writer checks that again
		shared.foundEmpty.Store(true)
	}
	return shared
}

func (o *openLogs) forget(id logs.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.logs[id].Value() == nil {
		delete(o.logs, id)
	}
}
