package history

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// send is the writer's goroutine. It runs until no entry is left, or the client ends. Its entries then stay in the Store.
func (w *writer) send() {
	err := w.log.parts.Connections.Retry(context.Background(), w.sendOn)
	if err == nil {
		return
	}
	w.update(func() {
		for _, p := range w.queue {
			if p.mayBeStored() || w.log.parts.Appends.Keeps() {
				p.end(withUnknownOutcome(err))
			} else {
				p.end(err)
			}
		}
		w.queue = nil
		w.ended = err
		chans.Signal(w.room)
	})
}

func (w *writer) sendOn(conn *exchange.Conn) error {
	for {
		t, idle := w.next(conn)
		switch {
		case idle:
			return nil
		case t == nil:
			select {
			case <-w.wake:
				continue
			case <-conn.Context.Done():
				return exchange.ErrDisconnected
			}
		}
		err := w.transmit(conn, t)
		switch {
		case conn.Context.Err() != nil || errors.Is(err, exchange.ErrDisconnected):
			return exchange.ErrDisconnected
		case errors.Is(err, client.ErrClosed):
			return err
		case errors.Is(err, client.ErrTooLarge), errors.Is(err, errCannotDelete):
			w.reject(t.entry, err)
		case w.log.parts.RetryQueued.Covers(err):
			retry.Sleep(conn.Context, w.postpone(t, err))
		case err != nil:
			w.failAll(err)
		}
	}
}

// postpone handles a temporary failure of the relay, and returns the pause before the next attempt.
func (w *writer) postpone(t *transmission, err error) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.mayRetry(t.entry) {
		w.settle(t.entry, nil, err)
		return 0
	}
	t.entry.conn = nil
	w.seen = cmp.Or(w.seen, t.seen)
	pause, ok := w.log.parts.RetryQueued.Next(&w.outage, err)
	if !ok {
		w.outage = retry.Outage{}
		for _, p := range w.queue {
			p.lastAttempt = true
		}
	}
	return pause
}

// mayRetry reports whether an entry is sent again after a temporary failure. A caller that is waiting gets the
// failure instead, unless that would leave a gap before later entries. The caller holds mu.
func (w *writer) mayRetry(p *pending) bool {
	isLast := slices.Index(w.queue, p) == len(w.queue)-1
	return !p.lastAttempt && !(p.awaited && isLast)
}

// A transmission is an entry on its way to the relay.
type transmission struct {
	entry    *pending
	previous []byte // see fieldPrevious
	fresh    bool
	follows  bool // an earlier entry is on its way
	seen     *[16]byte
	outdated *outdated // nil unless this is the first entry after such a refusal
}

// next returns the next entry to send on conn, or nil if there is none yet. If idle is true, the goroutine
// must end.
func (w *writer) next(conn *exchange.Conn) (t *transmission, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var refusal *outdated
	if w.held == conn {
		if slices.ContainsFunc(w.queue, func(p *pending) bool { return p.conn == conn && p.outdated == nil }) {
			return nil, false
		}
		refusal = w.release()
	}
	i := slices.IndexFunc(w.queue, func(p *pending) bool { return p.conn != conn })
	if i < 0 || !w.queue[i].recorded || i > 0 && (w.outage.Ongoing() || w.queue[i].lastAttempt) {
		w.running = len(w.queue) > 0
		return nil, !w.running
	}
	p := w.queue[i]
	t = &transmission{entry: p, previous: w.previous(i), fresh: !p.sent && !p.inherited, seen: w.seen, outdated: refusal}
	t.follows = i > 0
	p.conn = conn
	p.outdated = nil
	w.seen = nil
	return t, false
}

// release lets the outdated entries be sent again, and returns the last of their refusals, or nil. The caller holds mu.
func (w *writer) release() (last *outdated) {
	for _, p := range w.queue {
		if p.conn == w.held {
			last = p.outdated
			p.conn = nil
			p.outdated = nil
		}
	}
	w.held = nil
	return last
}

// previous returns the link of the entry that precedes one in the queue, or nil. That entry must be in the log
// before it, so a run does not name an unconfirmed entry of a run that has failed. The caller holds mu.
func (w *writer) previous(i int) []byte {
	startsRun := decodeLink(w.queue[i].Body).number == 1
	if i > 0 && (!startsRun || w.queue[i-1].inherited) {
		return slices.Clone(w.queue[i-1].Body[:linkSize])
	}
	if stored := w.log.parts.Appends.Last(w.log.id); len(stored) == linkSize && (startsRun || w.last == nil) {
		return stored
	}
	return w.last
}

// transmit seals an entry and sends it. Its body no longer changes, since it cannot be withdrawn.
func (w *writer) transmit(conn *exchange.Conn, t *transmission) error {
	l, p := w.log, t.entry
	if t.outdated != nil && l.parts.RetryQueued.Covers(refusal(t.outdated.reply)) {
		return refusal(t.outdated.reply) // the entry has to be postponed first
	}
	body, head := slices.Clone(p.Body), decodeLink(p.Body)
	if head.number == 1 && l.foundEmpty.Load() {
		l.checked.Store(false) // others may have written since
	}
	view, err := l.sealingView(conn.Context, conn, t.seen, t.outdated)
	if err == nil {
		err = l.checkAccess(conn.Context, conn)
	}
	if err != nil {
		return err
	}
	if !w.begin(conn, p, view.Current.Epoch) {
		return nil
	}
	// A demotion starts an epoch, so begin has waited for the replies to earlier entries, which the relay may have stored.
	if l.isReader(view) {
		return l.readerError()
	}
	head.foundEmpty = head.number == 1 && l.foundEmpty.Load()
	head.fresh = t.fresh
	head.put(body)

	f, after := &frame.Brep{Type: frame.TypeAppend, ID: [16]byte(p.id[idFrameAt:])}, trailer{fieldPrevious: t.previous}
	target := p.target()
	switch {
	case target == nil:
		if len(body) == entryHeadSize || p.Body[linkSize]&flagQuiet != 0 {
			f.Flags = logs.FlagQuiet
		}
		if t.follows {
			f.Flags |= logs.FlagFollows
		}
		sealInto(f, l.parts.Identity, view, logs.Header{Log: l.id}, body, after)
	case !slices.Contains(conn.Features, logs.DeleteFeature):
		return conn.Explain(logs.DeleteFeature, errCannotDelete)
	default:
		f = l.sealDeletion(view, target, f, body[:entryHeadSize], after)
	}
	f.Flags |= logs.FlagCurrent
	w.mu.Lock()
	p.inDoubt++
	w.mu.Unlock()
	err = conn.Send(conn.Context, f, func(r *logs.Reply) { w.answer(conn, p, r) })
	if errors.Is(err, client.ErrTooLarge) || errors.Is(err, ErrUnsupported) { // nothing was written
		w.update(func() { p.inDoubt-- })
	}
	return err
}

// begin reports whether an entry may be sent under an epoch now. If not, next returns it again later.
func (w *writer) begin(conn *exchange.Conn, p *pending, epoch uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if epoch != w.epoch && slices.Index(w.queue, p) > 0 {
		w.held = conn
		p.conn = nil
		return false
	}
	w.epoch = epoch
	p.sent = true
	return true
}

// answer takes the relay's reply to an entry.
func (w *writer) answer(conn *exchange.Conn, p *pending, r *logs.Reply) {
	w.update(func() {
		i := slices.Index(w.queue, p)
		if i < 0 {
			return
		}
		if r.Code != frame.CodeInternal { // After an internal error, the store may have the entry all the same.
			p.inDoubt--
		}
		refused := outdatedBy(r, w.epoch)
		if r.Code != 0 && w.log.parts.RetryQueued.Covers(refusal(r)) && w.mayRetry(p) {
			refused = &outdated{epoch: w.epoch, reply: r}
		}
		if refused != nil {
			if conn.Context.Err() == nil { // otherwise the next connection sends it anyway
				p.outdated = refused
				w.held = conn
			}
			return
		}
		if r.Code == 0 {
			// Readers would now drop an earlier entry as a repeat, so none is sent again.
			for _, earlier := range slices.Clone(w.queue[:i]) {
				earlier.lastAttempt = true
				if earlier.outdated != nil {
					w.settle(earlier, &r.Roster, refusal(earlier.outdated.reply))
				}
			}
		}
		w.settle(p, &r.Roster, refusal(r))
	})
}
