package client

import (
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// receive opens a frame and passes the letter on. A forged or malformed frame is acknowledged, or
// it would come again for ever, but without the signature that says it was read.
func (c *Client) receive(s *brepconn.Client, f *frame.Brep) {
	k, ok := keyOf(f)
	if ok && c.isRepeat(s, f, k) {
		return
	}
	l, err := openLetter(c.keys, f)
	switch {
	case c.cfg.Secondary && (err != nil || !isControl(l.Type)):
		s.Skip(f) // it is for the primary session
		return
	case errors.Is(err, ErrUnreadable):
		c.receiveUnreadable(s, f, err)
		return
	case err != nil:
		c.drop(f.Sender, err)
		ackUnread(s, f)
		return
	}
	extended := s.Relay().Version > 1
	a := &arrival{
		letter: l, key: k, keyed: ok, session: s, frame: *f,
		kept: extended && f.ID != [16]byte{} && f.Flags&frame.FlagEphemeral == 0,
	}
	a.frame.Payload = nil
	if l.Type == noticeType {
		c.notices.receive(a)
		return
	}
	if isGroupKey(l) {
		c.receiveGroupKey(a)
		return
	}
	if isFile(l) {
		c.receiveFile(a)
		return
	}
	if !c.in.add(a, extended && !a.kept) {
		c.drop(f.Sender, errNoRoom)
		return
	}
	c.count.letters.Add(1)
}

// receiveUnreadable leaves a message to whoever has its key, and tells the user and the sender.
func (c *Client) receiveUnreadable(s *brepconn.Client, f *frame.Brep, why error) {
	switch {
	case errors.Is(why, crypto.ErrUnknownKey):
		a := &arrival{session: s, frame: *f}
		a.frame.Payload = nil
		c.notices.unreadable(a)
	case c.cfg.DiscardUnreadable:
		ackUnread(s, f)
	default:
		s.Skip(f)
	}
	c.drop(f.Sender, &UnreadableError{f.ID, why})
}

// isRepeat says whether a frame is for nothing, since its letter has come before, and
// acknowledges it where that is due.
func (c *Client) isRepeat(s *brepconn.Client, f *frame.Brep, k store.LetterKey) bool {
	r := c.in.repeats(k, f, s)
	if r == isNew {
		return false
	}
	c.count.repeats.Add(1)
	switch r {
	case isTaken:
		s.Ack(f)
	case isSpare:
		ackUnread(s, f)
	}
	return true
}

// ackUnread acknowledges a frame and does not sign that it was read.
func ackUnread(s *brepconn.Client, f *frame.Brep) {
	unsigned := *f
	unsigned.Flags &^= frame.FlagReceipt
	s.Ack(&unsigned)
}

// receiveGroupKey takes a key of a group's. Repeats do no harm.
func (c *Client) receiveGroupKey(a *arrival) {
	if err := c.takeGroupKey(a.letter); err != nil {
		c.drop(a.letter.From, err)
		if !errors.Is(err, errGroupKey) && !errors.Is(err, errGroupUnasked) {
			a.skip() // not stored: the relay delivers it again after the next login
			return
		}
		a.frame.Flags &^= frame.FlagReceipt
	}
	a.acknowledge()
}

// receiveFile takes what files are made of. It knows repeats by itself.
func (c *Client) receiveFile(a *arrival) {
	err := errUnkept
	if a.kept || c.cfg.Secondary {
		err = c.files.Take(&transfer.Message{Session: a.session, Header: a.frame}, crypto.Content{Type: a.letter.Type, Data: a.letter.Data})
	}
	if err != nil {
		c.drop(a.letter.From, err)
	}
	if err != nil && !errors.Is(err, transfer.ErrBusy) {
		a.frame.Flags &^= frame.FlagReceipt
		a.acknowledge()
	}
}

func (c *Client) drop(from crypto.PublicKey, why error) {
	c.count.dropped.Add(1)
	c.cfg.Trace.Dropped(from, why)
}
