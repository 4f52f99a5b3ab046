package client

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
)

// This file has the receiver's side of spec native.md, "Files for an absent recipient". The sender
// of such a file may be gone, so no part is acknowledged that might be needed again.

const (
	// Parts that wait for the policy fill the relay's window, so they are held only briefly.
	holdEarly = 5 * time.Second
	maxEarly  = 2 * windowBytes / crypto.MaxPartSize

	maxPostponed = 256 // parts of one file that are deleted at once if its sender cancels it
)

// A storedFile is the additional state of an incoming file that its sender may leave at the relay.
type storedFile struct {
	early     []earlyPart      // parts that came before the policy's answer
	skippedIn *brepconn.Client // the session in which parts were skipped instead; or nil
	begun     bool             // a part after the first has come

	ahead  postponed // parts that were skipped because an earlier one was missing
	gapEnd int64     // index of the first of them after the latest gap
}

type earlyPart struct {
	arrival *arrival
	part    *crypto.TransferPart
}

func (s *storedFile) takeEarly() []earlyPart {
	early := s.early
	s.early = nil
	return early
}

func (s *storedFile) skipEarly() {
	for _, e := range s.takeEarly() {
		s.skippedIn = e.arrival.session
		e.arrival.skip()
	}
}

func (a *arrival) isStored() bool { return a.frame.Flags&frame.FlagStore != 0 }

// holdOffer takes a further offer. The earliest stays unacknowledged, since after a restart it has
// to come before all parts.
func (t *incoming) holdOffer(a *arrival, repeat bool) {
	switch {
	case repeat:
		t.offer = a
	case t.stored == nil:
		t.offer.acknowledge()
		t.offer, t.stored = a, new(storedFile)
	default:
		a.acknowledge()
	}
	t.due = t.due || !repeat
}

// storedPart takes a part after the first.
func (fs *files) storedPart(t *incoming, a *arrival, p *crypto.TransferPart) {
	s := t.stored
	s.begun = true
	switch {
	case a.session == s.skippedIn:
		a.skip()
	case t.file != nil && int64(p.Index) > t.next && t.fits(p):
		// The missing parts may come later, or be in another directory.
		if t.lost != t.next {
			t.lost, t.missed, s.gapEnd = t.next, true, int64(p.Index)
		}
		s.ahead.skip(a)
	case t.file != nil:
		fs.follow(t, a, p)
		if t.next == s.gapEnd {
			s.gapEnd = 0
			fs.refetch(a.session)
		}
	default:
		if len(s.early) == 0 {
			time.AfterFunc(holdEarly, func() { fs.post(0, s.skipEarly) })
		}
		if s.early = append(s.early, earlyPart{a, p}); len(s.early) > maxEarly {
			s.skipEarly()
		}
	}
}

// catchUp takes the parts that came before the policy accepted the file.
func (fs *files) catchUp(t *incoming) {
	for _, e := range t.stored.takeEarly() {
		if fs.c.life.Err() != nil {
			return
		}
		fs.part(e.arrival, e.part)
	}
	if s := t.stored.skippedIn; s != nil && fs.in[t.key] == t {
		fs.refetch(s)
	}
}

// refetch ends a session, so that the next login brings the parts that it has skipped.
func (fs *files) refetch(s *brepconn.Client) { fs.running.Go(func() { _ = s.Close() }) }

// maySeemSent reports whether the sender may have stored all of the file and left. If it is false,
// stray finds that out from the parts that follow.
func (t *incoming) maySeemSent() bool {
	return t.stored != nil && (t.stored.begun || t.file != nil || t.layout.parts() == 1)
}

// A postponed file stays at the relay. Its parts are remembered in case the sender cancels it.
type postponed struct{ parts []arrival }

func (p *postponed) skip(a *arrival) {
	a.skip()
	if len(p.parts) < maxPostponed {
		p.parts = append(p.parts, arrival{session: a.session, frame: a.frame})
	}
}

func (p *postponed) discard() {
	for _, a := range p.parts {
		ackUnread(a.session, &a.frame)
	}
}

// postpone ends a transfer for a reason that may pass. If the file may have been left at the
// relay, it stays there, and what has been written of it is kept.
func (fs *files) postpone(t *incoming, why error) {
	if t.stored == nil {
		fs.fail(t, why)
		return
	}
	t.file.close()
	fs.drop(t, transferEnd{postponed: new(postponed)})
	fs.say(t.sender, t.key, crypto.TransferCancel)
	if !errors.Is(why, ErrLater) {
		why = fmt.Errorf("%w: %w", ErrLater, why)
	}
	fs.policy.Event(FileEvent{FileOffer: t.describe(), Err: why})
}

// release acknowledges a part that has been dealt with, or skips it if its file was postponed.
func (fs *files) release(k transferKey, a *arrival) {
	if end, _ := fs.finished.get(k); end.postponed != nil && fs.in[k] == nil {
		end.postponed.skip(a)
	} else {
		a.acknowledge()
	}
}
