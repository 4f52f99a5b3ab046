package logstore

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
)

const (
	maxVisits     = 64      // groups that one session remembers
	maxRosterSize = 1 << 20 // 257 frames sealed to the largest cards take less than half
)

var (
	errMalformed    = &relay.Refusal{Code: relay.CodeMalformed, Reason: "malformed log frame"}
	errSender       = &relay.Refusal{Code: relay.CodeSpoofedSender, Reason: "the frame's sender is not the key that has logged in"}
	errTooLarge     = &relay.Refusal{Code: relay.CodeTooLarge, Reason: "the frame is larger than this relay stores for a group"}
	errToken        = &relay.Refusal{Code: relay.CodeDenied, Reason: "the token does not allow this use of logs"}
	errNotMember    = &relay.Refusal{Code: relay.CodeNotInRoom, Reason: "the relay has no roster of this group that lists your key"}
	errNotOwner     = &relay.Refusal{Code: relay.CodeDenied, Reason: "only the group's owner may erase a log"}
	errOtherRelay   = &relay.Refusal{Code: relay.CodeDenied, Reason: "the roster does not name this relay"}
	errNoKeyBlock   = &relay.Refusal{Code: relay.CodeMalformed, Reason: "the roster lacks its key block"}
	errNotSuccessor = &relay.Refusal{Code: relay.CodeExpired, Reason: "the roster is not the successor of the relay's; fetch that, and repeat the change"}
	errEpoch        = &relay.Refusal{Code: relay.CodeExpired, Reason: "the epoch is newer than that of the relay's roster; present the newer roster"}
	errEarlierEpoch = &relay.Refusal{Code: relay.CodeExpired, Reason: "the epoch is outdated; fetch the roster, and seal again"}
	errAnchorGone   = &relay.Refusal{Code: relay.CodeNotFound, Reason: "the cursor's entry is gone: it has expired, or a later snapshot has replaced it"}
	errDocumentFull = &relay.Refusal{Code: relay.CodeInboxFull, Reason: "the document is full; make a snapshot"}
	errReadID       = &relay.Refusal{Code: relay.CodeMalformed, Reason: "another read has this id"}
	errReadOnly     = &relay.Refusal{Code: relay.CodeDenied, Reason: reason.ReadOnly}
	errDemotion     = &relay.Refusal{
		Code:   relay.CodeDenied,
		Reason: "demoting an admin of a read-only group must start a new epoch",
	}
)

// A Session answers the log frames of one connection. The calls of Receive and Close must not overlap.
type Session struct {
	keeper     *keeper
	conn       host.Conn
	identity   *crypto.Identity // the relay's
	relay, key crypto.PublicKey
	maxEntry   int // the largest frame that fits into a reply

	visits      map[logs.Group]*visit // belongs to Receive
	pseudonym   logspace.Source       // likewise; see source
	appending   membership.Window
	failed      failedLogs
	exemptReads membership.Window // see charge

	mu      sync.Mutex
	reads   map[[16]byte]*read
	due     lane // those that may have something to send
	waiting lane // those whose next page waits for memory
}

// A visit is what a session remembers of a group that it has used.
type visit struct {
	batch  uint32    // batch is the batch of frames for which the roster has been checked.
	marked markCheck // marked is the check that markUsed last made.
}

// NewSession returns the session of a port whose peer has logged in with key. No reply exceeds maxFrame.
func NewSession(port *relay.Port, identity *crypto.Identity, key crypto.PublicKey, maxFrame int) *Session {
	_, conn := host.Of(port)
	return &Session{
		keeper: keeperOf(port),
		conn:   conn, identity: identity, relay: identity.Public(), key: key, maxEntry: maxFrame - logs.ReplyOverhead,
		visits: make(map[logs.Group]*visit), reads: make(map[[16]byte]*read),
	}
}

// Receive handles a frame, given with its encoding. It retains neither.
func (s *Session) Receive(f *frame.Brep, encoded []byte) {
	if s.conn.Context().Err() != nil {
		return // an earlier append may have been abandoned, and this one must not overtake its resend
	}
	var g *group
	var err error
	defer func() {
		if g != nil {
			s.keeper.release(g)
		}
	}()
	switch f.Type {
	case frame.TypeAppend:
		g, err = s.append(f, encoded)
		if putretry.IsFailure(err) && !errors.As(err, new(*relay.Refusal)) && s.conn.Context().Err() == nil {
			// A read of the store has failed. Try once more, or the writer's next entry would overtake this one.
			s.conn.StoreFailed(err)
			if g != nil {
				s.keeper.release(g)
			}
			g, err = s.append(f, encoded)
		}
		if err == nil {
			return
		}
	case frame.TypeDelete:
		if g, err = s.delete(f); err == nil {
			return
		}
	case frame.TypeRead:
		if g, err = s.read(f); err == nil {
			return
		}
	case frame.TypeSnapshot:
		g, err = s.snapshot(f, encoded)
	case frame.TypeRoster:
		g, err = s.putRoster(f, encoded)
	case frame.TypeErase:
		g, err = s.erase(f)
	}
	reply := s.lastReply(g, err)
	if f.Type == frame.TypeAppend && (reply.Code == frame.CodeInternal || reply.Code == frame.CodeOverloaded) {
		h, _, _ := logs.DecodeHeader(f.Type, f.Payload) // it has been decoded before
		s.failed.add(h.Log)
	}
	s.answer(f.ID, reply, nil)
}

// Close ends the reads. Appends that are in progress are still stored.
func (s *Session) Close() { s.stopAll() }

// hold acquires the group of a frame. The frame's handler must return it to Receive, which releases it.
func (s *Session) hold(address logs.Group) *group {
	g := s.keeper.acquire(address)
	v, known := s.visits[address]
	if !known {
		for other := range s.visits {
			if len(s.visits) < maxVisits {
				break
			}
			delete(s.visits, other)
		}
		v = new(visit)
		s.visits[address] = v
	}
	if batch := s.conn.Batch(); batch != v.batch || !known {
		v.batch = batch
		g.doubt()
	}
	return g
}

// mayWrite consults the token and the policy.
func (s *Session) mayWrite(id logs.ID, size int) error {
	if _, write := s.conn.Permissions(); !write {
		return errToken
	}
	return s.conn.AskToWrite(addressOf(id), size)
}

// admitEntry makes the checks that APPEND, SNAPSHOT and DELETE have in common.
func (s *Session) admitEntry(f *frame.Brep, size int) (h logs.Header, g *group, err error) {
	if h, _, err = logs.DecodeHeader(f.Type, f.Payload); err != nil || f.ID == [16]byte{} {
		return h, nil, errMalformed
	}
	g = s.hold(h.Log.Group())
	if f.Type == frame.TypeAppend {
		err = s.failed.check(h.Log, f.Flags)
		if err != nil {
			return h, g, err
		}
	}
	if err := s.mayWrite(h.Log, size); err != nil {
		return h, g, err
	}
	switch r, err := s.useForEntry(g); {
	case err != nil:
		return h, g, err
	case f.Sender != s.key:
		return h, g, errSender
	case r.move != nil && r.Admins.IsReader(s.key): // it may be a writer at the new relay
		return h, g, r.move.refusal()
	case r.Admins.IsReader(s.key):
		return h, g, errReadOnly
	case size > s.maxEntry:
		return h, g, errTooLarge
	case h.Epoch > r.Epoch:
		return h, g, errEpoch
	case h.Epoch < r.Epoch && f.Flags&logs.FlagCurrent != 0:
		return h, g, errEarlierEpoch
	}
	s.markUsed(g)
	return h, g, nil
}

func (s *Session) putRoster(f *frame.Brep, encoded []byte) (*group, error) {
	if len(encoded) > min(maxRosterSize, s.maxEntry) {
		return nil, errTooLarge
	}
	r, repair, err := parseRoster(f.Payload)
	if err == nil {
		err = r.CheckEpoch(time.Now())
	}
	switch {
	case errors.Is(err, roster.ErrSignature):
		return nil, &relay.Refusal{Code: relay.CodeBadSignature, Reason: err.Error()}
	case err != nil:
		return nil, &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	case r.Relay != s.relay:
		return nil, errOtherRelay
	case len(r.KeyBlock) == 0:
		return nil, errNoKeyBlock
	case !r.Has(s.key):
		return nil, errNotMember
	}
	_, err = r.CheckKeyBlock()
	if errors.Is(err, roster.ErrBlockSize) {
		return nil, &relay.Refusal{Code: relay.CodeTooLarge, Reason: err.Error()}
	} else if err != nil {
		return nil, &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	g, id := s.hold(r.Address()), r.Address().Roster()
	if err := s.mayWrite(id, len(encoded)); err != nil {
		return g, err
	}
	err = g.change(s.conn.Context(), func(ctx context.Context) error {
		old, err := g.current(ctx)
		oldSize, priority := 0, logspace.Normal
		var oldExpiry time.Time
		switch {
		case err != nil || old != nil && old.ID == r.ID:
			return err
		case old != nil && old.move != nil && !old.move.IsLiftedBy(r) && old.Has(s.key):
			return old.move.refusal()
		case old != nil && old.move != nil && !old.move.IsLiftedBy(r): // a removed member does not learn the address
			return errNotSuccessor
		case old != nil && !r.Replaces(&old.Roster, repair):
			return s.refuseOutrun(old, r)
		case s.key != r.Admins.Owner && !repair && g.isReserved():
			return errReserved
		case old != nil && f.Flags&logs.FlagBased != 0 && !r.Overrules(&old.Roster, binary.BigEndian.Uint32(f.ID[:])):
			return errNotSuccessor
		case old != nil && r.DemotesWithinEpoch(&old.Roster):
			return errDemotion
		case addsUnlisted(r, old, s.key, s.conn.MaySendTo):
			return errUnlisted
		case old != nil:
			oldSize, oldExpiry = old.size, old.expires
			if len(r.Members) < len(old.Members) {
				priority = logspace.Removal
			}
		}
		e := newEntry(id, s.key, encoded, s.keeper.rosterExpiry(oldExpiry))
		e.Stored = s.keeper.groupStart(old, repair)
		e.Flags = flagNoMove
		err = s.replace(ctx, g, e, oldSize, priority)
		s.announceRoster(old, r) // it may have been stored in spite of an error
		if err != nil {
			return err
		}
		if old != nil && old.move != nil {
			s.dropMove(ctx, g)
		}
		_, err = g.current(ctx)
		s.keeper.index.setSource(g.address, s.conn.Source())
		return err
	})
	if err == nil {
		s.markUsed(g)
	} else if err == errReserved {
		retry.Sleep(s.conn.Context(), reservationPause)
	}
	return g, err
}

func (s *Session) erase(f *frame.Brep) (*group, error) {
	if len(f.Payload) != len(logs.ID{}) || !logs.ID(f.Payload).IsLog() {
		return nil, errMalformed
	}
	id := logs.ID(f.Payload)
	g := s.hold(id.Group())
	if err := s.mayWrite(id, frame.BrepHeaderSize+len(id)); err != nil {
		return g, err
	}
	if r, err := s.use(g); err != nil {
		return g, err
	} else if r.Admins.Owner != s.key {
		return g, errNotOwner
	}
	return g, g.change(s.conn.Context(), func(ctx context.Context) error {
		defer s.conn.Announce(addressOf(id))
		if id.Kind() == logs.KindDocument { // first, or readers would take the rest for complete
			n, err := s.empty(ctx, id.Snapshot())
			if n > 0 || err != nil {
				s.conn.Announce(addressOf(id.Snapshot()))
			}
			if err != nil {
				return err
			}
		}
		_, err := s.empty(ctx, id)
		return err
	})
}

// lastReply returns the reply for a frame that has had the result err. g is nil if the group is unknown.
func (s *Session) lastReply(g *group, err error) *logs.Reply {
	reply := &logs.Reply{Flags: logs.Last}
	if g != nil {
		reply.Roster = g.rosterFor(s.key)
	}
	if err == nil {
		return reply
	}
	if errors.As(err, new(movedError)) {
		reply.Flags |= logs.Moved
	}
	r := s.refusal(err)
	reply.Code, reply.Reason = frame.Code(r.Code), r.Sentence()
	if r.Code == relay.CodeNone { // a policy's mistake, which must not look like a success
		reply.Code = frame.CodeDenied
	}
	return reply
}

// refusal converts an error into one that may be shown to the peer, and counts it.
func (s *Session) refusal(err error) (r *relay.Refusal) {
	switch {
	case errors.As(err, &r):
	case errors.Is(err, inbox.ErrInboxFull):
		s.conn.Limited("LogEntries,LogBytes")
		r = errDocumentFull
	case errors.Is(err, inbox.ErrStorageFull):
		s.conn.Limited("Inbox")
		s.keeper.StoreFull.Add(1)
		r = &relay.Refusal{Code: relay.CodeStorageFull}
	default:
		s.conn.StoreFailed(err)
		r = &relay.Refusal{Code: relay.CodeInternal, Reason: "the relay's store has failed; try again later"}
	}
	return r
}
