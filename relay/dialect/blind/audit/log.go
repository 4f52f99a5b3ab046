// Package audit records the deliveries of a blind relay. There is one line per frame and
// recipient, with the connection IDs, entity, kind and size, but nothing of the frame's body
// (spec blind.md, "Audit").
//
// A [Log] keeps recent lines in memory and passes all lines to its sinks: a [File], a
// slog.Logger ([Slog]) or a function ([Func]). Sinks never block delivery. Lines wait in a
// bounded queue; if a sink is slow or failing, the oldest are dropped, and a line with their
// number is written in their place once the sink recovers.
//
// Log and File are safe for concurrent use.
package audit

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// kept is how many lines Recent returns at most.
	kept = 10_000

	// defaultQueue is the default of Log.Queue.
	defaultQueue = 1 << 16

	// most is how many lines a sink is given at a time.
	most = 512

	// pause is the time between two tries of a sink that fails.
	pause = time.Second

	// patience is how long Close waits for a sink that does not return.
	patience = 5 * time.Second
)

// A Log is an audit log. The zero value keeps lines in memory only. Fields are set
// before the first use and not changed afterwards.
type Log struct {
	// Sinks receive every line. Each has its own goroutine, which runs only while lines are
	// pending.
	Sinks []Sink

	// Queue is how many lines may wait for a sink. Default 65,536.
	Queue int

	// Logger reports when a sink starts failing, recovers or has lost lines. If it is nil,
	// slog.Default() is used.
	Logger *slog.Logger

	mu      sync.Mutex
	lines   []Line // a ring once it is full: the line number n is at n modulo its length
	count   uint64 // lines so far
	writers []*writer
	wg      sync.WaitGroup // writers that run
	closed  bool
	closing chan struct{} // closed with Close
}

// Delivered records one copy of line for each connection ID in to, with To set to that ID. It
// retains the strings, but not the slice.
func (l *Log) Delivered(line Line, to []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.init()
	for _, id := range to {
		line.To = id
		if len(l.lines) < l.size() {
			l.lines = append(l.lines, line)
		} else {
			l.lines[l.count%uint64(len(l.lines))] = line
		}
		l.count++
	}
	for _, w := range l.writers {
		if !w.running && !l.closed {
			w.running = true
			l.wg.Go(w.run)
		}
	}
}

// init sets up what the zero value lacks. The caller holds mu.
func (l *Log) init() {
	if l.closing != nil {
		return
	}
	l.closing = make(chan struct{})
	for _, s := range l.Sinks {
		l.writers = append(l.writers, &writer{log: l, sink: s})
	}
}

func (l *Log) size() int { return max(l.queue(), kept) }

func (l *Log) queue() int {
	if l.Queue <= 0 {
		return defaultQueue
	}
	return l.Queue
}

// appendLines appends the lines from number n up to before number end.
func (l *Log) appendLines(dst []Line, n, end uint64) []Line {
	for ; n < end; n++ {
		dst = append(dst, l.lines[n%uint64(len(l.lines))])
	}
	return dst
}

// Recent returns the last lines, 10,000 at most, the oldest first.
func (l *Log) Recent() []Line {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := min(l.count, kept)
	return l.appendLines(make([]Line, 0, n), l.count-n, l.count)
}

// Close flushes the pending lines and closes the sinks that implement io.Closer. A failing sink
// is not retried further. The error reports how many lines could not be written, or why a sink
// could not be closed. If flushing takes more than 5 s, Close returns an error and closes no
// sink.
//
// Lines recorded after Close are kept in memory only. Further calls return nil.
func (l *Log) Close() error {
	l.mu.Lock()
	l.init()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	close(l.closing)
	l.mu.Unlock()
	if !l.written() {
		return errHangs // a sink that is written to cannot be closed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var failed error
	for _, w := range l.writers {
		if c, ok := w.sink.(io.Closer); ok {
			if err := c.Close(); err != nil {
				failed = fmt.Errorf("audit: %w", err)
			}
		}
	}
	for _, w := range l.writers {
		if lost := w.lost + int(l.count-w.next); lost > 0 {
			failed = fmt.Errorf("audit: %d lines are lost: %w", lost, w.err)
		}
	}
	return failed
}

var errHangs = errors.New("audit: a sink does not return; what waited for it is lost")

// written waits for the writers to end, and says whether they have.
func (l *Log) written() bool {
	ended := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(ended)
	}()
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-ended:
		return true
	case <-timer.C:
		return false
	}
}
