package client

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

var errNoFilePolicy = errors.New("client: this client refuses all files; set Accept in Config.Files to receive them")

// ReceivedFiles returns an iterator over the files that [FilePolicy] has accepted, in the order in which
// they were verified and saved. It begins with those that have arrived since New, and a later call
// continues with the next one. If several loops run at once, each file goes to one of them. Path is always
// set: refused offers and failed transfers go only to FilePolicy.Event, so no sender can end the loop.
//
// The loop's body may take as long as it likes, and delays no transfer. If over 10,000 files are waiting
// for it, the oldest are skipped with a warning in the log. They stay in their directory, as do those that
// the program has not taken when it exits.
//
// The final pair has ctx.Err() or, after the last file, the error of [Client.Err]. Without a FilePolicy
// that has Accept, there is only an error.
func (c *Client) ReceivedFiles(ctx context.Context) iter.Seq2[FileEvent, error] {
	return func(yield func(FileEvent, error) bool) {
		for {
			e, err := c.nextFile(ctx)
			if !yield(e, err) || err != nil {
				return
			}
		}
	}
}

func (c *Client) nextFile(ctx context.Context) (FileEvent, error) {
	if !c.cfg.Files.accepts() {
		return FileEvent{}, errNoFilePolicy
	}
	for ended := false; ctx.Err() == nil; {
		if e, ok := c.saved.take(); ok {
			return e, nil
		} else if ended {
			return FileEvent{}, c.Err()
		}
		select {
		case <-c.saved.ready:
		case <-c.done: // only then has the last file been saved
			ended = true
		case <-ctx.Done():
		}
	}
	return FileEvent{}, ctx.Err()
}

// maxSavedFiles is as many as SaveTo allows in a directory by default, so that those are all reported.
const maxSavedFiles = defaultFilesInDir

// savedFiles holds the files that ReceivedFiles has not yielded. It is safe for concurrent use.
type savedFiles struct {
	logger *slog.Logger
	ready  chan struct{} // ready has a capacity of one. It is signaled when take may have something.

	mu      sync.Mutex
	queue   []FileEvent
	skipped int // reported by take, because a program need not call ReceivedFiles at all
}

func newSavedFiles(logger *slog.Logger) *savedFiles {
	return &savedFiles{logger: logger, ready: make(chan struct{}, 1)}
}

func (s *savedFiles) add(e FileEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue = append(s.queue, e); len(s.queue) > maxSavedFiles {
		s.queue = s.queue[1:]
		s.skipped++
	}
	chans.Signal(s.ready)
}

func (s *savedFiles) take() (e FileEvent, ok bool) {
	s.mu.Lock()
	skipped := s.skipped
	if ok = len(s.queue) > 0; ok {
		e, s.queue, s.skipped = s.queue[0], s.queue[1:], 0
		chans.Signal(s.ready) // Wake another loop that may be waiting.
	}
	s.mu.Unlock()
	if skipped > 0 {
		s.logger.Warn("client: ReceivedFiles has fallen behind and skips the oldest files; they are still in their directory", "files", skipped)
	}
	return e, ok
}
