package transfer

import (
	"time"
)

// How long a receiver may be silent before its file is left at the relay (spec native.md, "Files
// for an absent recipient").
const (
	depositAfterOffer   = 3 * time.Second
	depositAfterSilence = 15 * time.Second
)

// A deposit is the state of an upload that may leave its file at the relay. Its methods can be
// called on nil.
type deposit struct {
	timer    <-chan time.Time // fires when the receiver has been silent for too long
	active   bool             // parts are sent without waiting for the receiver
	complete bool             // all of them are stored
}

func (d *deposit) isActive() bool { return d != nil && d.active }

func (d *deposit) startAfter(silence time.Duration) {
	if d != nil {
		d.active, d.timer = false, time.After(silence)
	}
}

func (d *deposit) due() <-chan time.Time {
	if d == nil {
		return nil
	}
	return d.timer
}

// depositLimit returns the last part that an active deposit may send. Parts go one at a time: the
// receiver needs them in order, so none may be stored after an earlier one was refused.
func (u *upload) depositLimit() int64 {
	if u.inFlight > 0 {
		return -1
	}
	u.showProgress(u.next)
	u.deposit.complete = u.next == u.layout.parts()
	return u.next
}
