package inbound

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A Verdict says whether the letter of a frame has arrived before, and how the frame must be answered (spec native.md,
// "Skipping and discarding").
type Verdict uint8

const (
	IsNew       Verdict = iota
	IsConsumed          // A letter with this ID has been consumed: acknowledge it again.
	IsDiscarded         // tell its sender again, and acknowledge it without a signature
	WasLate             // like IsDiscarded, for a letter whose deadline had passed
	IsSpare             // nothing was consumed under its ID: acknowledge it without a signature
	IsHeld              // the Queue has the letter, and answers the frame
)

// discardedKey returns the key under which a discarded letter is remembered. It is not that of a sealed letter, because it
// lacks the marker.
func discardedKey(k store.SeenKey, late bool) store.SeenKey {
	for i := range k.ID {
		k.ID[i] = ^k.ID[i]
	}
	if late {
		k.ID[len(k.ID)-1] ^= 1
	}
	return k
}

// Classify looks up the letter with the key k, which s has delivered in f.
func (q *Queue) Classify(k store.SeenKey, f *frame.Brep, s *brepclient.Client) Verdict {
	if k == (store.SeenKey{}) {
		return IsNew
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if a := q.unread[k]; a != nil {
		return a.repeat(f, s)
	}
	switch seen := q.cfg.Seen; {
	case seen.Has(discardedKey(k, false)):
		return IsDiscarded
	case seen.Has(discardedKey(k, true)):
		return WasLate
	case f.Type == frame.TypeEncryptedData:
		if seen.Has(k) { // it is remembered by its content, so whoever repeats it must not get a signature for another ID
			return IsSpare
		}
	case seen.Has(k), seen.Has(store.SeenKey{Sender: f.Sender, ID: f.ID}): // older Stores have only ids
		return IsConsumed
	}
	return IsNew
}

// repeat classifies another frame of a letter in the Queue, whose lock the caller holds.
func (a *Arrival) repeat(f *frame.Brep, s *brepclient.Client) Verdict {
	switch {
	case a.Frame.ID != f.ID || !isKept(s, f):
		return IsSpare
	case a.Session != s || a.returned || !a.Kept:
		a.Session = s
		a.Kept = true
		a.returned = false
		a.repeats = 0
	case a.passed:
		// The relay may have failed to store the skipped frame, so this one may be its only copy.
	case f.Type != frame.TypeSealed || f.Signature == a.Frame.Signature || a.repeats == WindowLetters:
		return IsSpare // the window still has the first frame
	default:
		a.repeats++
	}
	if a.passed {
		a.Skip()
	}
	return IsHeld
}
