package transfer

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

const (
	// withdrawalWait is how long the sender of a postponed file may be silent before it counts as gone.
	withdrawalWait = 5 * time.Second

	// A full disk is checked for room this often, for up to this many files.
	spacePoll    = 5 * time.Second
	maxShortages = 64
)

// A postponement is a file that could not be received now. If its sender has left, it stays at the
// relay. A sender that is still there withdraws it, so it is reported only when that is decided.
type postponement struct {
	skippedParts
	event   Event       // event has the cause in its Err.
	partial string      // the path of the hidden file, if there is one
	silence *time.Timer // runs until the event is reported
}

// postpone ends a transfer for a temporary reason. If the file may have been left at the relay, it
// stays there, and what has been written of it is kept.
func (r *receiver) postpone(d *download, why error) {
	unsaved := !errors.Is(why, ErrLater) && !errors.Is(why, ErrTooMany) && !errors.Is(why, ErrStalled)
	if d.stored == nil || r.policy.DiscardUnsaved && unsaved {
		r.fail(d, why)
		return
	}
	p := &postponement{skippedParts: d.stored.ahead, event: Event{Offer: d.describe(), Err: why}}
	if d.file != nil {
		p.event.Done, p.partial = d.file.size, d.file.keep()
		r.awaitSpace(p, d.file.root.Name(), d.offer.Session)
	}
	p.silence = time.AfterFunc(withdrawalWait, func() { r.jobs.post(0, func() { r.reportStaying(p) }) })
	r.undecided[p] = true
	r.deactivate(d, outcome{postponed: p})
	r.sendReason(d, why)
	r.sendOp(d.sender, d.key, filepart.Cancel)
	if d.stored.whole || len(r.undecided) > maxOutcomes {
		r.reportStaying(p)
	}
}

// decide reports whether the event of p was still due, and leaves it to the caller.
func (r *receiver) decide(p *postponement) bool {
	due := r.undecided[p]
	if due {
		p.silence.Stop()
		delete(r.undecided, p)
	}
	return due
}

// reportStaying reports that a file stays at the relay, unless p is nil or has been reported.
func (r *receiver) reportStaying(p *postponement) {
	if !r.decide(p) {
		return
	}
	e := p.event
	if !errors.Is(e.Err, ErrLater) {
		e.Err = fmt.Errorf("%w: %w", ErrLater, e.Err)
	}
	r.policy.Event(e)
}

// skipPostponed leaves a further part at the relay. With whole, its sender has stored them all.
func (r *receiver) skipPostponed(p *postponement, m *Message, whole bool) {
	p.skip(m)
	if whole {
		r.reportStaying(p)
	} else if r.undecided[p] {
		p.silence.Reset(withdrawalWait)
	}
}

// withdraw deletes all that there is of a file whose sender has cancelled it.
func (r *receiver) withdraw(k key, p *postponement) {
	p.discard()
	if p.partial != "" {
		_ = os.Remove(p.partial)
	}
	r.history.set(k, outcome{reported: true})
	e := p.event
	if r.decide(p) {
		e.Err = withdrawnError{e.Err}
	} else {
		e.Err = ErrCancelled
	}
	r.policy.Event(e)
}

// A withdrawnError is the cause of a postponement, without the promise of ErrLater.
type withdrawnError struct{ cause error }

func (e withdrawnError) Error() string {
	return fmt.Sprintf("the file could not be received now, so its sender withdrew it: %v", e.cause)
}

func (e withdrawnError) Is(target error) bool {
	return target == ErrCancelled || target != ErrLater && errors.Is(e.cause, target)
}

func (e withdrawnError) As(target any) bool { return errors.As(e.cause, target) }

// awaitSpace has a postponed file fetched again when its disk has room, if that has none now.
func (r *receiver) awaitSpace(p *postponement, dir string, s Session) {
	if len(r.shortages) == maxShortages || checkSpace(dir, p.event.Size-p.event.Done) == nil {
		return
	}
	if len(r.shortages) == 0 {
		r.pollSpace = time.After(spacePoll)
	}
	r.shortages[key{p.event.From, p.event.Transfer}] = shortage{p, dir, s}
}

// A shortage is a postponed file that waits for disk space.
type shortage struct {
	file    *postponement
	dir     string
	session Session // session is the session in which the file's parts were skipped.
}

// checkShortages logs in again if there is room for one of the files.
func (r *receiver) checkShortages() {
	for k, s := range r.shortages {
		if o, _ := r.history.get(k); o.postponed != s.file || r.active[k] != nil {
			delete(r.shortages, k)
		} else if checkSpace(s.dir, s.file.event.Size-s.file.event.Done) == nil {
			delete(r.shortages, k)
			r.refetch(s.session)
		}
	}
	if r.pollSpace = nil; len(r.shortages) > 0 {
		r.pollSpace = time.After(spacePoll)
	}
}
