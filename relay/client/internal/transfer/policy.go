package transfer

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A Policy decides which files are accepted. See client.FilePolicy.
type Policy struct {
	Accept               func(context.Context, Offer) (dir string, err error)
	Event                func(Event)
	Transfers, PerSender int
	Known                func(crypto.PublicKey) bool // nil if all senders count as known
	Idle                 time.Duration
	DiscardUnsaved       bool
}

// An Offer describes a file that a peer wants to send. It has the fields of client.FileOffer.
type Offer struct {
	From     crypto.PublicKey
	Transfer [16]byte
	Name     string
	Size     int64
	Stored   bool
	Underway int64
	Time     time.Time
}

// An Event reports the progress of an incoming file. See client.FileEvent.
type Event struct {
	Offer
	Done int64
	Path string
	Err  error
}

// hasRoom reports whether the limits allow another download from a sender, not counting except,
// which may be nil.
func (p *Policy) hasRoom(active map[key]*download, from crypto.PublicKey, except *download) bool {
	isStranger := func(k crypto.PublicKey) bool { return p.Known != nil && !p.Known(k) }
	all, own, strangers := 0, 0, 0
	for k, d := range active {
		if d == except {
			continue
		}
		all++
		if k.peer == from {
			own++
		}
		if isStranger(k.peer) {
			strangers++
		}
	}
	return own < p.PerSender && all < p.Transfers && (!isStranger(from) || strangers < p.Transfers/2)
}
