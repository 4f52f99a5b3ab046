package logstore

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// maxAnchorEntry is the largest frame that is sent whole to a reader who asks for no entry.
const maxAnchorEntry = 4 << 10

var errNoEntry = &relay.Refusal{Code: relay.CodeNotFound, Reason: "the log has no entry with this sender and frame id"}

// seqOf returns the seq of the entry with a sender and a frame ID, or errNoEntry. It uses the index by which every store
// recognizes repeats: a put that fits no quota stores nothing, but still reports one.
func (s store) seqOf(ctx context.Context, log logs.ID, sender crypto.PublicKey, id [16]byte) (uint64, error) {
	probe := newEntry(log, sender, make([]byte, 2), time.Time{})
	probe.ID = id
	seq, err := s.put(ctx, probe, inbox.Quota{Bytes: 1})
	if errors.Is(err, inbox.ErrInboxFull) || errors.Is(err, inbox.ErrStorageFull) {
		return 0, errNoEntry
	}
	return seq, err
}

// pageBefore returns the last entries below a seq.
func (s store) pageBefore(ctx context.Context, id logs.ID, before uint64, limit int) (p page, err error) {
	for p.backwards = true; len(p.entries) == 0 && !p.atEnd; {
		entries, more, err := s.entriesBefore(ctx, id, before, limit)
		if err != nil {
			return page{}, err
		}
		for _, e := range entries {
			if before = min(before, e.Seq); len(e.Data) >= frame.BrepHeaderSize { // otherwise it is damaged
				p.entries = append(p.entries, entryOf(e))
			}
		}
		p.atEnd = !more
	}
	return p, nil
}

// entriesBefore is inbox.BackwardReader.PageBefore for any store.
func (s store) entriesBefore(ctx context.Context, id logs.ID, before uint64, limit int) ([]*inbox.Entry, bool, error) {
	if reader, ok := inbox.As[inbox.BackwardReader](s.Store); ok {
		entries, more, err := reader.PageBefore(ctx, addressOf(id), before, limit, pageBytes)
		if err != nil || !slices.ContainsFunc(entries, isGarbled) {
			return entries, more, err
		}
	}
	return s.scanBefore(ctx, id, before, limit)
}

// onlyPage returns the reply to a read in the mode logs.Before, or nil if that has to wait for memory.
func (r *read) onlyPage(m *turnMemory) (*logs.Reply, error) {
	s := r.session
	if err := m.beginLoad(); err != nil {
		return nil, err
	}
	p, err := s.keeper.store.pageBefore(s.conn.Context(), r.tail.log, cmp.Or(r.after.Seq, math.MaxUint64), max(r.credit, 1))
	if r.credit == 0 && len(p.entries) > 0 && len(p.entries[0].Frame) > maxAnchorEntry {
		f, _ := frame.DecodeBrep(p.entries[0].Frame)
		f.Payload = nil
		p.entries[0].Frame = f.Append(nil)
	}
	r.tail.group.doubt()
	_, reply, err := r.replyWith(m, p, err)
	if reply != nil {
		reply.Flags |= logs.Last
	}
	if reply != nil && reply.Flags&logs.CaughtUp != 0 {
		reply.Flags |= r.tail.group.outlivedFlag(r.tail.log)
	}
	return reply, err
}
