package logstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// This file implements spec logs.md, "Moves". A move has an inbox of its own. The roster is stored again after a
// move, so the check for a new roster also finds a new move.

// flagNoMove marks the store's entry of a roster for which no move has to be looked up.
const flagNoMove = 1

// moveLease is how long a node of a cluster may confirm appends after it has found that a group has no move. Readers are
// told of a move that much later, so they get every confirmed entry first, and appends need no second look at the store.
// A single relay knows its appends, so its readers wait only while there are any, and look again after commitPause.
const (
	moveLease   = time.Second
	commitPause = 20 * time.Millisecond
)

var (
	errMoveSender = &relay.Refusal{Code: relay.CodeDenied, Reason: "only the group's owner may store a move"}
	errMoveRelay  = &relay.Refusal{Code: relay.CodeDenied, Reason: "the move does not name this relay as the former one"}
	errMoveSerial = &relay.Refusal{Code: relay.CodeExpired, Reason: "the move is outdated: this relay has a later roster or move"}
)

// A storedMove is a move that applies to the stored roster.
type storedMove struct {
	*roster.Move
	encoded []byte
	settled time.Time // when its moveLease ends
}

// A movedError is the refusal of a write to a group that has moved.
type movedError struct{ *relay.Refusal }

func (e movedError) Unwrap() error { return e.Refusal }

func (m *storedMove) refusal() error {
	return movedError{&relay.Refusal{Code: relay.CodeDenied, Reason: "the group has moved to " + m.URL}}
}

// loadMove completes a roster that has just been read.
func (g *group) loadMove(ctx context.Context, r *storedRoster) error {
	e, err := g.keeper.store.latest(ctx, g.address.Move(), 0)
	if e == nil {
		return err
	}
	m, err := roster.ParseMove(e.Data)
	if err != nil {
		return fmt.Errorf("%w: %w", errStoredRoster, err)
	}
	if m.IsLiftedBy(&r.Roster) {
		return nil
	}
	r.move = &storedMove{Move: m, encoded: e.Data, settled: time.Now().Add(moveLease)}
	if e.Expires.Before(r.expires) { // only the roster has been renewed
		r.expires = e.Expires
	}
	return nil
}

// move returns the move of the latest roster that is known, or nil.
func (g *group) move() *storedMove {
	if r := g.roster.Load(); r != nil {
		return r.move
	}
	return nil
}

// Move returns a group's signed move, or nil. It is called like Leave.
func (s *Session) Move(address logs.Group) ([]byte, error) {
	r, err := s.lookAt(address)
	if err != nil {
		return nil, s.refusal(err)
	}
	if r.move == nil {
		return nil, nil
	}
	return r.move.encoded, nil
}

// PutMove verifies and stores a signed move. It is called like Leave.
func (s *Session) PutMove(encoded []byte) error {
	m, err := roster.ParseMove(encoded)
	switch {
	case errors.Is(err, roster.ErrMoveSignature):
		return &relay.Refusal{Code: relay.CodeBadSignature, Reason: err.Error()}
	case err != nil:
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	case m.Owner != s.key: // a member could otherwise bring back a URL that the owner has corrected
		return errMoveSender
	case m.From != s.relay:
		return errMoveRelay
	}
	g := s.hold(m.Address())
	defer s.keeper.release(g)
	err = s.mayWrite(g.address.Roster(), len(encoded))
	if err == nil {
		err = g.change(s.conn.Context(), func(ctx context.Context) error { return s.storeMove(ctx, g, m, encoded) })
	}
	if err != nil {
		return s.refusal(err)
	}
	return nil
}

// storeMove is called within group.change. It stores a repeated move again, since the first attempt may have failed halfway.
func (s *Session) storeMove(ctx context.Context, g *group, m *roster.Move, encoded []byte) error {
	r, err := g.admit(ctx, s.key)
	if err != nil {
		return err
	}
	if m.Serial <= r.Admins.Serial || r.move != nil && m.Serial < r.move.Serial {
		return errMoveSerial
	}
	e, err := g.latest(ctx, g.address.Roster())
	if err != nil {
		return err
	}
	if e == nil {
		return errNotMember
	}
	e.Flags &^= flagNoMove
	e.Stored, e.Expires = r.since, s.keeper.rosterExpiry(e.Expires)
	oldSize := 0
	if r.move != nil {
		oldSize = len(r.move.encoded)
	}

	defer s.conn.Announce(e.To) // it may have been stored in spite of an error
	// A group must be able to leave a relay that has no more room.
	err = s.replace(ctx, g, newEntry(g.address.Move(), s.key, encoded, e.Expires), oldSize, logspace.Exempt)
	if err != nil {
		return err
	}
	return g.replace(ctx, e, logspace.Normal)
}

// dropMove deletes a move that has been lifted. If that fails, the move stays without effect until it expires.
func (s *Session) dropMove(ctx context.Context, g *group) {
	if _, err := s.empty(ctx, g.address.Move()); err != nil {
		s.conn.StoreFailed(err)
	}
}

// confirmRepeat answers an append to a group that has moved, if the log already has that entry. Otherwise it returns an error.
func (s *Session) confirmRepeat(g *group, m *storedMove, log logs.ID, id inbox.ID) error {
	err := s.appending.WaitBelow(s.conn, 1) // the replies keep their order
	if err != nil {
		return err
	}
	_, err = s.keeper.store.seqOf(s.conn.Context(), log, s.key, id)
	if errors.Is(err, errNoEntry) {
		return m.refusal()
	}
	if err == nil {
		s.answer(id, s.lastReply(g, nil), nil)
	}
	return err
}

// refuseOvertaken fails those of some committed appends whose readers may have been told of a move without getting them.
func refuseOvertaken(batch []*pendingAppend) {
	var doubtful []*pendingAppend
	for _, p := range batch {
		if p.isNew() && !p.isDeletion && !p.group.mayConfirm() {
			p.group.doubt()
			doubtful = append(doubtful, p)
		}
	}
	if len(doubtful) == 0 {
		return
	}
	_ = inParallel(context.Background(), len(doubtful), maxRefreshes, func(i int) error {
		p := doubtful[i]
		r, err := p.group.current(p.session.keeper.Context)
		if err != nil {
			p.result.Err = err
			p.session.failed.add(p.log)
		} else if r != nil && r.move != nil {
			p.result.Err = r.move.refusal()
		}
		return nil
	})
}

// mayConfirm reports whether it is certain, without asking the store, that no reader has been told of a move yet.
func (g *group) mayConfirm() bool {
	if !g.keeper.Clustered {
		return !g.moveReported.Load()
	}
	checked := g.foundUnmoved.Load()
	return checked != nil && time.Since(*checked) < moveLease
}

// moveToReport returns the move of which the read has to be told when it next reaches the end of the stored log, or nil.
func (r *read) moveToReport() *storedMove {
	g := r.tail.group
	m := g.move()
	if m == nil || m == r.move {
		return nil
	}
	if wait := time.Until(m.settled); wait > 0 && (g.keeper.Clustered || g.committing.Load() > 0) {
		if !g.keeper.Clustered {
			wait = commitPause
		}
		time.AfterFunc(wait, func() { r.session.schedule(r) })
		return nil
	}
	// Set this before the store is read, so that an append that finds it unset is in the page that is read.
	g.moveReported.Store(true)
	return m
}
