package logstore

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// The sizes of a replacement's frame.
const (
	maxReplacement      = 512
	maxAdminReplacement = 9 << 10
)

// kindDeletion replaces the feed's kind in the announcement that entries of the feed have been replaced.
const kindDeletion = 0x80 | logs.KindFeed

var (
	errNotAuthor = &relay.Refusal{
		Code:   relay.CodeDenied,
		Reason: "only its author, the group's owner or an admin may delete an entry, and no admin after a move",
	}
	errReplacementSize = &relay.Refusal{Code: relay.CodeTooLarge, Reason: "a replacement may have 512 bytes, or 9 KiB if it is an admin's"}
	errNoDeletions     = &relay.Refusal{Code: relay.CodeDenied, Reason: ReasonNoDeletions}
	errBypassed        = &relay.Refusal{
		Code: relay.CodeDenied, Reason: "deleting would bypass the wrapper of this relay's store; make the wrapper with inbox.Wrap",
	}
)

// ReasonNoDeletions says why a relay lacks logs.DeleteFeature.
const ReasonNoDeletions = "the store is no inbox.Rewriter; a wrapper keeps that interface if it is made with inbox.Wrap"

// A deletion is a DELETE frame that has been admitted.
type deletion struct {
	log          logs.ID
	notice       *inbox.Entry
	replacements []*inbox.Entry

	// How many bytes the replacements add to the entries that grow, and take from the others. See Session.findTargets.
	added, freed int64
}

// delete handles a DELETE frame, and waits for the commit. Unless it returns an error, it sees to the reply.
func (s *Session) delete(f *frame.Brep) (*group, error) {
	k := s.keeper
	store, ok := inbox.As[inbox.Rewriter](k.store.Store)
	if !ok {
		return nil, errNoDeletions
	}
	if err := s.appending.WaitBelow(s.conn, 1); err != nil { // the notice must follow the session's earlier appends
		return nil, err
	}
	d, g, err := s.admitDeletion(f)
	if err == nil {
		err = s.findTargets(d)
	}
	if err == nil && len(d.replacements) > 0 {
		err = k.store.checkNotBypassed(s.conn.Context(), d.log, d.replacements[0].Seq)
	}
	if err != nil {
		return g, err
	}
	size := len(d.notice.Data)
	p := &pendingAppend{session: s, group: g, id: f.ID, log: d.log, cost: size + appendOverhead, isDeletion: true}
	put := func(q inbox.Quota) inbox.Result {
		var r inbox.Result
		if len(d.replacements) > 0 {
			r = store.PutAndReplace(k.Context, d.notice, q, d.replacements)
		} else {
			r = k.store.putAndWait(k.Context, d.notice, q)
		}
		s.conn.Announce(addressOf(withKind(d.log, kindDeletion))) // it may have been stored in spite of an error
		if r.Err == nil && !r.Repeat {
			k.Deletions.Add(1)
		}
		return r
	}
	w := logspace.Write{Log: d.log, Entries: 1, Bytes: int64(size) + d.added}
	if len(d.replacements) > 0 && size <= maxAdminReplacement {
		w.Priority = logspace.Deletion
	}
	err = s.admit(w, func(short error) error {
		if short != nil {
			if err := s.findTargets(d); err != nil { // again, because only now nobody else can claim the same bytes
				return err
			}
			if d.freed >= k.space.Cost(w) {
				short = nil
			}
		}
		return p.storeWithin(short, k.quotaOf(d.log), put)
	})
	if err == nil && d.freed > 0 {
		_ = k.space.Release(k.Context, d.log)
	}
	return g, err
}

// admitDeletion makes the checks that need no entry.
func (s *Session) admitDeletion(f *frame.Brep) (*deletion, *group, error) {
	q, err := logs.DecodeDelete(f.Payload)
	if err != nil {
		return nil, nil, errMalformed
	}
	notice, h, ok := parseFeedEntry(q.Notice)
	if !ok || notice.ID != f.ID {
		return nil, nil, errMalformed
	}
	if f.Sender != s.key {
		return nil, nil, errSender
	}
	notice.Flags = f.Flags // logs.FlagCurrent is in the header of the DELETE
	_, g, err := s.admitEntry(&notice, len(q.Notice))
	if err == nil {
		err = s.checkSize(len(q.Notice))
	}
	if err != nil {
		return nil, g, err
	}
	current, err := g.admit(s.conn.Context(), s.key)
	if err != nil {
		return nil, g, err
	}
	flags, limit := uint8(logs.FlagDeletion), maxReplacement
	// After a move, this relay does not hear of an admin's dismissal.
	if current.Admins.Owner == s.key || current.IsAdmin(s.key) && current.move == nil {
		flags, limit = flags|logs.FlagAdmin, maxAdminReplacement
	}
	d := &deletion{log: h.Log, notice: newEntry(h.Log, s.key, withFlags(q.Notice, flags), time.Now().Add(s.keeper.TTL))}
	d.notice.ID, d.notice.Flags = f.ID, flags
	for _, e := range q.Replacements {
		switch r, header, ok := parseFeedEntry(e.Frame); {
		case !ok || header.Log != h.Log || slices.ContainsFunc(d.replacements, func(other *inbox.Entry) bool { return other.Seq == e.Seq }):
			return nil, g, errMalformed
		case r.Sender != s.key:
			return nil, g, errSender
		case len(e.Frame) > min(limit, s.maxEntry):
			return nil, g, errReplacementSize
		case header.Epoch > current.Epoch:
			return nil, g, errEpoch
		default:
			d.replacements = append(d.replacements, &inbox.Entry{Seq: e.Seq, ID: r.ID, Flags: flags, Data: withFlags(e.Frame, flags)})
		}
	}
	return d, g, nil
}

// parseFeedEntry decodes an APPEND frame for a feed.
func parseFeedEntry(encoded []byte) (f frame.Brep, h logs.Header, ok bool) {
	f, err := frame.DecodeBrep(encoded)
	if err != nil || f.Type != frame.TypeAppend {
		return f, h, false
	}
	h, _, err = logs.DecodeHeader(f.Type, f.Payload)
	return f, h, err == nil && h.Log.Kind() == logs.KindFeed
}

// findTargets drops the replacements that have no entry to replace, and checks and measures the others.
func (s *Session) findTargets(d *deletion) error {
	var found []*inbox.Entry
	d.added, d.freed = 0, 0
	for _, r := range d.replacements {
		switch old, err := s.keeper.store.find(s.conn.Context(), d.log, logs.Anchor{Seq: r.Seq, ID: r.ID}); {
		case err != nil:
			return err
		case old == nil || old.Flags != 0:
		case old.From != d.notice.From && r.Flags&logs.FlagAdmin == 0:
			return errNotAuthor
		default:
			growth := int64(len(r.Data) - len(old.Data))
			found, d.added, d.freed = append(found, r), d.added+max(growth, 0), d.freed+max(-growth, 0)
		}
	}
	d.replacements = found
	return nil
}

// checkNotBypassed refuses a deletion if the store's optional methods see another entry than Entries does. They then
// belong to a store that a wrapper embeds, and PutAndReplace would write what the wrapper cannot read.
func (s store) checkNotBypassed(ctx context.Context, id logs.ID, seq uint64) error {
	reader, ok := inbox.As[inbox.BackwardReader](s.Store)
	if !ok {
		return nil
	}
	page, _, err := reader.PageBefore(ctx, addressOf(id), seq+1, 1, pageBytes)
	if err != nil || len(page) == 0 || !isGarbled(page[0]) {
		return err
	}
	e, err := s.first(ctx, id, page[0].Seq)
	if e == nil || isGarbled(e) { // it is gone or damaged
		return err
	}
	return errBypassed
}

// withFlags returns a frame with the given header flags. It does not change encoded.
func withFlags(encoded []byte, flags uint8) []byte {
	if encoded[frame.BrepFlagsOffset] != flags {
		encoded = slices.Clone(encoded)
		encoded[frame.BrepFlagsOffset] = flags
	}
	return encoded
}

func cameInDelete(e logs.Entry) bool { return e.Frame[frame.BrepFlagsOffset]&logs.FlagDeletion != 0 }

func withKind(id logs.ID, kind logs.Kind) logs.ID {
	id[len(logs.Group{})] = byte(kind)
	return id
}
