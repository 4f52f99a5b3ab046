//go:build long || medium

package sweep

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay/client"
)

// A stream is what one sender writes for one reader. It is safe for concurrent use.
type stream struct {
	mu       sync.Mutex
	offered  []string // a text whose call has failed may or may not arrive
	accepted []string
	arrived  []string
}

// send passes a new text to a call, and records whether that has accepted it.
func (s *stream) send(call func(text string) error) error {
	text := s.offer()
	if err := call(text); err != nil {
		return err
	}
	s.accept(text)
	return nil
}

// offer returns a new text, which may arrive from now on.
func (s *stream) offer() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := fmt.Sprint(len(s.offered) + 1)
	s.offered = append(s.offered, text)
	return text
}

// accept records that the texts must arrive.
func (s *stream) accept(texts ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepted = append(s.accepted, texts...)
}

func (s *stream) receive(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrived = append(s.arrived, text)
}

// excuse withdraws the promise for a text whose sender has been told of its failure.
func (s *stream) excuse(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepted = slices.DeleteFunc(s.accepted, func(other string) bool { return other == text })
}

// check returns an error unless all that was accepted has arrived in order, and nothing has arrived twice.
func (s *stream) check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var promised []string
	for i, text := range s.arrived {
		if !slices.Contains(s.offered, text) || slices.Contains(s.arrived[:i], text) {
			return fmt.Errorf("%q is repeated or was never sent: %v have arrived", text, s.arrived)
		}
		if slices.Contains(s.accepted, text) {
			promised = append(promised, text)
		}
	}
	if !slices.Equal(promised, s.accepted) {
		return fmt.Errorf("%v were accepted, but %v have arrived", s.accepted, s.arrived)
	}
	return nil
}

// promises holds the streams of a run. It is safe for concurrent use.
type promises struct {
	streams  sync.Map // by name
	messages sync.Map // a message for the ID of each letter and entry that was accepted
	failed   sync.Map // an error for each ID whose sender was told of a failure after that
	logGaps  atomic.Int64
}

type message struct {
	stream *stream
	text   string
}

func (p *promises) stream(name string) *stream {
	s, _ := p.streams.LoadOrStore(name, new(stream))
	return s.(*stream)
}

// broken returns the promises that were not kept. overtaken is how many messages may have failed, if that was reported.
func (p *promises) broken(overtaken int) (all []error) {
	if p.logGaps.Load() > int64(overtaken) {
		all = append(all, errors.New("a log has a gap"))
	}
	for id, err := range p.failed.Range {
		value, _ := p.messages.Load(id)
		m, isOfApplication := value.(message)
		switch {
		case !isOfApplication && errors.Is(err.(error), client.ErrUnreadable):
			// A group's key is delivered again after a failure, perhaps to a new device, which gets it from the roster instead.
		case !isOfApplication && errors.Is(err.(error), client.ErrDeadline):
			// This is the hopeless job.
		case !isOfApplication && errors.Is(err.(error), client.ErrDiscarded):
			// This is a dead job of the pool.
		case overtaken == 0:
			all = append(all, fmt.Errorf("a message has failed after it was accepted: %v", err))
		default:
			overtaken--
			if isOfApplication {
				m.stream.excuse(m.text)
			}
		}
	}
	for name, s := range p.streams.Range {
		if err := s.(*stream).check(); err != nil {
			all = append(all, fmt.Errorf("%s: %w", name, err))
		}
	}
	return all
}
