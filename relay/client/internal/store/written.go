package store

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// written holds a short description of the last confirmed entry of each log. Its records have the format of
// an append's, and are numbered in the order in which the logs were first written to. Processes share them:
// if two have each made a record for a log, the higher number is used from then on.
type written struct {
	bucket *encryptedBucket
	saving sync.Mutex // held by save, and taken before mu

	mu      sync.Mutex
	records map[logs.ID]Append
	unsaved map[logs.ID]Append
	last    uint64      // the highest number in use
	timer   *time.Timer // timer belongs to saveSoon. It is nil unless a save is waiting.
}

func (s *Store) openWritten(ctx context.Context) (*written, error) {
	b, err := s.encryptedBucket(WrittenBucket)
	if err != nil {
		return nil, err
	}
	w := &written{bucket: b, records: make(map[logs.ID]Append), unsaved: make(map[logs.ID]Append)}
	w.last, err = loadAppends(ctx, b, func(log logs.ID, e Append) { w.records[log] = e })
	w.last = startNumber(w.last)
	return w, err
}

func (w *written) get(log logs.ID) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.records[log].Body
}

func (w *written) set(log logs.ID, entry []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	number := w.records[log].Number
	if number == 0 {
		w.last++
		number = w.last
	}
	w.records[log] = Append{number, entry}
	w.unsaved[log] = w.records[log]
}

// saveSoon calls save within eraseDelay.
func (w *written) saveSoon() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		w.timer = time.AfterFunc(eraseDelay, w.save)
	}
}

// save writes what has changed, and reports the errors.
func (w *written) save() {
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	changed := maps.Clone(w.unsaved)
	clear(w.unsaved)
	w.mu.Unlock()
	var puts sync.WaitGroup // so that the records can share a disk write
	for log, e := range changed {
		puts.Go(func() { putAppend(w.bucket, log, e) })
	}
	puts.Wait()
}
