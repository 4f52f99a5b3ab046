package client

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A receiver opens incoming messages, and routes them to the application's queue, the groups, the
// file transfers or the notice worker. It belongs to the goroutine that reads from the connection.
type receiver struct {
	cfg      *Config
	mode     mode.Mode
	keys     *e2ee.Keyring
	former   cards.FormerWait
	contacts *e2ee.Contacts
	count    *counters

	in      *inbound.Queue
	groups  *groupParts
	files   *transfer.Manager
	notices *noticeWorker
	worker  *poolWorker // worker is nil without Config.Pool.

	isSecondary  bool // isSecondary is set if the session gets the next frame in the secondary role.
	warned       bool // warned is set once a letter that is not sealed has been logged.
	warnedOfDead bool // warnedOfDead is set once a job that cannot be opened has been logged.
	unreadable   unreadableLetters
	announced    announcedJobs
}

// connect is called before the first frame of each connection.
func (r *receiver) connect(ctx context.Context, end context.CancelCauseFunc, conn *connection.Conn) {
	r.announced = nil
	r.former.Connect(ctx, end, conn.Frames)
	r.worker.connect(conn.Client)
}

// receive opens a frame and passes the letter on. A forged or malformed frame is acknowledged, or
// it would come again for ever, but without the signature that says it was read.
func (r *receiver) receive(s *brepclient.Client, f *frame.Brep, waited int64) {
	var job poolwire.Job
	if r.mode.IsWorker() {
		r.isSecondary = f.Flags&frame.FlagEphemeral != 0 // A worker gets both jobs and replies, whatever its role.
		if !r.isSecondary {
			job = r.announced.take(f)
		}
	}
	if r.cfg.SealedOnly && f.Type != frame.TypeSealed && r.takesAll() {
		r.count.drop(f.Sender, ErrNotSealed)
		inbound.AckUnread(s, f)
		return
	}
	k := inbound.KeyOf(f)
	if r.mode.IsWorker() && !r.isSecondary {
		r.in.Renumber(k, int(job.Attempt))
	}
	verdict := r.in.Classify(k, f, s)
	if verdict == inbound.IsNew && job.Discarded {
		verdict = inbound.IsDiscarded
	}
	if verdict != inbound.IsNew {
		r.receiveRepeat(s, f, verdict)
		return
	}
	l, token, err := openLetter(r.keys, f, letterTime(waited, time.Now()))
	if errors.Is(err, crypto.ErrUnknownKey) && r.mode.Shared && s.Relay().Version > 1 {
		f.Payload = bytes.Clone(f.Payload)
		if !r.former.Wait() {
			return // The next connection delivers the letter again.
		}
		l, token, err = openLetter(r.keys, f, letterTime(waited, time.Now()))
	}
	switch {
	case r.mode.GroupsOnly && !r.isSecondary && errors.Is(err, crypto.ErrUnknownKey) && isStaleGroupLetter(f, waited):
		inbound.AckUnread(s, f)
		return
	case !r.takesAll() && (err != nil || !r.takes(l)):
		s.Skip(f) // The letter is left for a primary session that reads letters.
		return
	case errors.Is(err, ErrUnreadable):
		r.receiveUnreadable(s, f, err)
		return
	case err != nil:
		r.count.drop(f.Sender, err)
		inbound.AckUnread(s, f)
		return
	}
	extended := s.Relay().Version > 1
	if !r.cfg.admits(l, !extended) {
		r.skipUnsealed(s, f)
		return
	}
	if l.Protection == ProtectionSealed {
		r.contacts.HeardFrom(l.From)
		r.unreadable.remove(k) // This may be a resealed copy of an unreadable letter.
	}
	a := inbound.NewArrival(s, f, k)
	a.Letter = l
	a.Token = token
	a.Size = len(l.Data)
	a.Deadline = l.Deadline
	a.Waited = waited
	a.JobAttempt = int(job.Attempt)
	if l.Type == noticeType {
		r.worker.setAside(a)
		r.notices.receive(a, !r.takesAll())
		return
	}
	if isAboutGroups(l) {
		r.worker.setAside(a)
		r.groups.receive(a)
		return
	}
	if isFile(l) {
		r.receiveFile(a)
		return
	}
	if !r.in.Add(a, extended && !a.Kept) {
		r.count.drop(f.Sender, errNoRoom)
		if a.Kept {
			a.Skip()
		}
		return
	}
	r.count.letters.Add(1)
	r.worker.returnUnwanted()
}

// isStaleGroupLetter reports whether a hosted group's letter has outlasted the card to which it was sealed. No device needs
// such a letter, since the relay has the roster. At a relay that an identity uses only for groups, no other session would
// delete it.
func isStaleGroupLetter(f *frame.Brep, waited int64) bool {
	return roster.IsDispensable(f.ID) && time.Since(letterTime(waited, time.Now())) > crypto.MaxCardLife
}

// skipUnsealed leaves an unsealed letter at the relay. The letter is not recorded as consumed, so that a Client that
// admits it can still get it.
func (r *receiver) skipUnsealed(s *brepclient.Client, f *frame.Brep) {
	inbound.NewArrival(s, f, store.SeenKey{}).Leave(poolwire.NotSealed)
	if !r.warned {
		r.warned = true
		r.cfg.Logger.Warn("client: skipping letters that are not sealed; Config.AcceptUnsealed admits them, "+
			"and Config.SealedOnly deletes them", "from", crypto.PublicKey(f.Sender))
	}
	r.count.drop(f.Sender, ErrNotSealed)
}

func letterOf(a *inbound.Arrival) *Letter { return a.Letter.(*Letter) }

// receiveRepeat answers a frame whose letter has arrived before.
func (r *receiver) receiveRepeat(s *brepclient.Client, f *frame.Brep, verdict inbound.Verdict) {
	r.count.repeats.Add(1)
	switch verdict {
	case inbound.IsConsumed:
		s.Ack(f)
	case inbound.IsSpare:
		inbound.AckUnread(s, f)
	case inbound.IsDiscarded, inbound.WasLate:
		if !r.takesAll() { // The session that reads letters decides, and it may have another Store.
			s.Skip(f)
			return
		}
		isLate := verdict == inbound.WasLate // This counts if the letter's key has been erased since.
		if l, _, err := openLetter(r.keys, f, time.Now()); err == nil {
			isLate = inbound.IsLate(l.Deadline, r.cfg.Now())
		}
		r.notices.discardAgain(inbound.NewArrival(s, f, store.SeenKey{}), isLate)
	}
}

func (r *receiver) takesAll() bool { return !r.isSecondary && r.mode.ReadsLetters() }

// takes selects the letters for a session that does not take all.
func (r *receiver) takes(l *Letter) bool {
	switch {
	case r.mode.IsSecondary():
		return isControl(l.Type)
	case isAboutGroups(l):
		return !r.isSecondary
	}
	return r.mode.StandsBy() && isControl(l.Type) // A control may answer this Client's own messages, in either role.
}

// receiveUnreadable leaves a message to whoever has its key, and tells the user and the sender.
func (r *receiver) receiveUnreadable(s *brepclient.Client, f *frame.Brep, why error) {
	a := inbound.NewArrival(s, f, store.SeenKey{})
	waits := a.Kept && !r.cfg.DiscardUnreadable && !r.mode.IsWorker()
	switch {
	case errors.Is(why, crypto.ErrUnknownKey):
		r.notices.unreadable(a)
		if roster.IsDispensable(f.ID) {
			return
		}
	case r.cfg.DiscardUnreadable:
		inbound.AckUnread(s, f)
	default:
		a.Leave(poolwire.Unreadable)
	}
	if waits {
		r.unreadable.add(inbound.KeyOf(f))
	}
	if waits && r.mode.Shared && errors.Is(why, crypto.ErrUnknownKey) {
		r.former.Watch(f)
	}
	if !r.mode.IsWorker() {
		r.unreadable.warnSoon(r.cfg.Logger, f.Sender, why)
	} else if !r.warnedOfDead {
		r.warnedOfDead = true
		r.cfg.Logger.Warn("client: cannot open some jobs; DeadLetters lists them, unless Config.DiscardUnreadable deletes them",
			"from", crypto.PublicKey(f.Sender), "err", why)
	}
	r.count.drop(f.Sender, &UnreadableError{f.ID, why})
}

// receiveFile passes a file part or control to the transfers, which detect duplicates themselves.
func (r *receiver) receiveFile(a *inbound.Arrival) {
	l := letterOf(a)
	err := errUnkept
	if a.Kept || !r.mode.IsExclusive() {
		m := &transfer.Message{Session: a.Session, Header: a.Frame, Token: a.Token, Time: l.Time}
		err = r.files.Take(m, crypto.Content{Type: l.Type, Data: l.Data})
	}
	if err != nil {
		r.count.drop(l.From, err)
	}
	if err != nil && !errors.Is(err, transfer.ErrBusy) {
		a.Discard()
	}
}
