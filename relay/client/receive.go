package client

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A receiver opens incoming messages, and routes them to the application's queue, the groups, the
// file transfers or the notice worker. It belongs to the goroutine that reads from the connection.
type receiver struct {
	cfg   *Config
	keys  *e2ee.Keyring
	count *counters

	in      *inbound
	groups  *groupParts
	files   *transfer.Manager
	notices *noticeWorker

	isSecondary bool // the role in which the session gets the next frame
}

// receive opens a frame and passes the letter on. A forged or malformed frame is acknowledged, or
// it would come again for ever, but without the signature that says it was read.
func (r *receiver) receive(s *brepconn.Client, f *frame.Brep, waited int64) {
	if r.cfg.SealedOnly && f.Type != frame.TypeSealed && r.takesAll() {
		r.count.drop(f.Sender, ErrNotSealed)
		ackUnread(s, f)
		return
	}
	k, ok := keyOf(f)
	if ok && r.in.dropDuplicate(s, f, k) {
		return
	}
	l, err := openLetter(r.keys, f, letterTime(waited, time.Now()))
	switch {
	case !r.takesAll() && (err != nil || !r.takes(l)):
		s.Skip(f) // it is for a primary session that reads letters
		return
	case errors.Is(err, ErrUnreadable):
		r.receiveUnreadable(s, f, err)
		return
	case err != nil:
		r.count.drop(f.Sender, err)
		ackUnread(s, f)
		return
	}
	extended := s.Relay().Version > 1
	a := &arrival{
		letter: l, key: k, keyed: ok, session: s, frame: *f, overheard: !r.takesAll(), waited: waited,
		kept: isKept(s, f),
	}
	a.frame.Payload = nil
	if l.Type == noticeType {
		r.notices.receive(a)
		return
	}
	if isAboutGroups(l) {
		r.groups.receive(a)
		return
	}
	if isFile(l) {
		r.receiveFile(a)
		return
	}
	if !r.in.add(a, extended && !a.kept) {
		r.count.drop(f.Sender, errNoRoom)
		if a.kept {
			a.skip()
		}
		return
	}
	r.count.letters.Add(1)
}

// isKept reports whether the relay keeps a letter that it has delivered to s until that is acknowledged.
func isKept(s *brepconn.Client, f *frame.Brep) bool {
	return s.Relay().Version > 1 && f.ID != [16]byte{} && f.Flags&frame.FlagEphemeral == 0
}

func (r *receiver) takesAll() bool { return !r.isSecondary && r.cfg.readsLetters() }

// takes selects the letters for a session that does not take all.
func (r *receiver) takes(l *Letter) bool {
	switch {
	case r.cfg.Secondary:
		return isControl(l.Type)
	case isAboutGroups(l):
		return !r.isSecondary
	}
	return r.cfg.Standby && isControl(l.Type) // which may answer its own messages, in either role
}

// receiveUnreadable leaves a message to whoever has its key, and tells the user and the sender.
func (r *receiver) receiveUnreadable(s *brepconn.Client, f *frame.Brep, why error) {
	switch {
	case errors.Is(why, crypto.ErrUnknownKey):
		a := &arrival{session: s, frame: *f}
		a.frame.Payload = nil
		r.notices.unreadable(a)
		if roster.IsDispensable(f.ID) {
			return
		}
	case r.cfg.DiscardUnreadable:
		ackUnread(s, f)
	default:
		s.Skip(f)
	}
	r.count.drop(f.Sender, &UnreadableError{f.ID, why})
}

// ackUnread acknowledges a frame without signing that it was read.
func ackUnread(s *brepconn.Client, f *frame.Brep) {
	unsigned := *f
	unsigned.Flags &^= frame.FlagReceipt
	s.Ack(&unsigned)
}

// receiveFile passes a file part or control to the transfers, which detect duplicates themselves.
func (r *receiver) receiveFile(a *arrival) {
	err := errUnkept
	if a.kept || r.cfg.Secondary || r.cfg.Standby {
		err = r.files.Take(&transfer.Message{Session: a.session, Header: a.frame, Time: a.letter.Time}, crypto.Content{Type: a.letter.Type, Data: a.letter.Data})
	}
	if err != nil {
		r.count.drop(a.letter.From, err)
	}
	if err != nil && !errors.Is(err, transfer.ErrBusy) {
		a.frame.Flags &^= frame.FlagReceipt
		a.acknowledge()
	}
}
