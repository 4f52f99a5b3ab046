package logstore

import (
	"context"
	"errors"
	"math"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

type space = logspace.Space

func newSpace(server *host.Server) *space { return server.Space() }

var (
	errLogSpace = &relay.Refusal{Code: relay.CodeStorageFull,
		Reason: "the relay has no more room for logs; shorten a document with a snapshot, erase a log, or ask its operator for more"}
	errSourceSpace = &relay.Refusal{Code: relay.CodeQuota,
		Reason: "your network address has used up its share of the relay's room for logs; shorten a document with a snapshot, erase a log, or ask its operator for more"}
)

// source returns the pseudonym under which the peer is charged, or zero if it has no share.
func (s *Session) source() logspace.Source {
	if address := s.conn.Source(); s.pseudonym == (logspace.Source{}) && s.keeper.LimitSources && address.IsValid() {
		s.pseudonym = logsource.Of(s.identity, address)
	}
	return s.pseudonym
}

// admit is Space.Admit for a write of the peer.
func (s *Session) admit(w logspace.Write, store func(short error) error) error {
	w.Source, w.Address = s.source(), s.conn.Source()
	return s.keeper.space.Admit(s.conn.Context(), w, store)
}

// refuse counts a write for which there is no room, reports the limit to the operator, and returns the refusal.
func (s *Session) refuse(short error) error {
	if errors.Is(short, logspace.ErrSourceFull) {
		s.conn.Limited("LogSourceSpace")
		s.keeper.ShareFull.Add(1)
		return errSourceSpace
	}
	s.conn.Limited("LogSpace")
	s.keeper.RoomFull.Add(1)
	return errLogSpace
}

// replace is group.replace within the limits on room. The entry replaces one of oldSize, or none if that is zero.
func (s *Session) replace(ctx context.Context, g *group, e *inbox.Entry, oldSize int, p logspace.Priority) error {
	w := logspace.Write{Log: logs.ID([]byte(e.To.Name)), Bytes: int64(len(e.Data) - oldSize), Priority: p}
	if w.Bytes <= 0 {
		return g.replace(ctx, e, p)
	}
	if oldSize == 0 {
		w.Entries = 1
	}
	return s.admit(w, func(short error) error {
		if short != nil {
			return s.refuse(short)
		}
		if oldSize == 0 && w.Log.Kind() == logs.KindRoster {
			err := s.catalog(ctx, g.address)
			if err != nil {
				return err
			}
		}
		return g.replace(ctx, e, p)
	})
}

// trim deletes the entries before a seq, and returns their number. Their room can be used again at once.
func (s *Session) trim(ctx context.Context, id logs.ID, end uint64) (int, error) {
	n, err := s.keeper.store.deleteBefore(ctx, addressOf(id), end)
	if n > 0 {
		_ = s.keeper.space.Release(ctx, id)
	}
	return n, err
}

// empty deletes all entries, including those that a wrong clock hides, and returns their number.
func (s *Session) empty(ctx context.Context, id logs.ID) (int, error) {
	n, err := expiry.EraseIfInDoubt(ctx, s.keeper.Inbox, addressOf(id))
	if n == 0 && err == nil {
		return s.trim(ctx, id, math.MaxUint64)
	}
	_ = s.keeper.space.Release(ctx, id)
	return n, err
}

// Room returns the answer to logs.RoomVerb. It may be called only during Receive of the connection.
func (s *Session) Room() (logs.Room, error) {
	u, err := s.keeper.space.Usage(s.conn.Context(), s.source())
	if err != nil {
		return logs.Room{}, s.refusal(err)
	}
	return logs.Room{Verb: logs.RoomVerb, Relay: u.All, Source: u.Own, Filling: s.keeper.Filling(s.conn.Context())}, nil
}
