package subscription

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// ErrSearching is returned for a second search for the same game.
var ErrSearching = errors.New("client: FindMatch is already running for this game")

// A search is a place in the relay's queue for a game. Its mutable fields are guarded by Set.mu.
type search struct {
	game string
	done chan struct{} // closed when it has ended

	call    *request.Call // the first request; a reconnect makes others
	waiting bool          // the relay has queued it
	ended   bool
	peer    crypto.PublicKey
	err     error
}

func (q *search) request() []byte { return request.Body("find_match", "game", q.game) }

// FindMatch waits until the relay names a peer for a game.
func (s *Set) FindMatch(ctx context.Context, game string) (crypto.PublicKey, error) {
	if err := ctx.Err(); err != nil {
		return crypto.PublicKey{}, err
	}
	q := &search{game: game, done: make(chan struct{})}
	if err := s.startSearch(q); err != nil {
		return crypto.PublicKey{}, err
	}
	select {
	case <-q.done:
	case <-ctx.Done():
		s.cancelSearch(q, ctx.Err())
	}
	return q.peer, q.err
}

func (s *Set) startSearch(q *search) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed != nil:
		return s.closed
	case s.searches[q.game] != nil:
		return ErrSearching
	}
	var err error
	if q.call, err = s.requests.Post(q.request(), s.onSearched(q)); err != nil {
		return err
	}
	s.searches[q.game] = q
	return nil
}

// onSearched returns the callback for the request of a search.
func (s *Set) onSearched(q *search) request.Callback {
	return func(_ *frame.Response, err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err != nil {
			s.finish(q, err)
			return
		}
		q.waiting = true
	}
}

// found ends a search with the peer that the relay names. The caller holds mu.
func (s *Set) found(q *search, r *frame.Response) {
	peer, err := crypto.ParsePublicKey(r.Text("peer"))
	if !q.ended {
		q.peer = peer
	}
	s.finish(q, err)
}

// cancelSearch ends a search unless it has already ended. If its request is still queued, it is
// withdrawn instead of being followed by a cancellation, so that requests do not pile up.
func (s *Set) cancelSearch(q *search, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.ended {
		return
	}
	s.finish(q, err)
	if s.requests.Withdraw(q.call) {
		return
	}
	_, _ = s.requests.Post(request.Body("cancel_match", "game", q.game), nil)
}

// finish ends a search. Only the first call counts. The caller holds mu.
func (s *Set) finish(q *search, err error) {
	if q.ended {
		return
	}
	q.ended, q.err = true, err
	delete(s.searches, q.game)
	close(q.done)
}
