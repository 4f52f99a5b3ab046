package handoff

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// An item is a message that the server has handed to the mesh.
type item struct {
	*relay.Forwarded
	to  crypto.PublicKey
	key messageKey

	retried bool // it has been sent to a relay once without success
	queried bool // the linked relays were queried for its recipient after it came

	// Set while it is in a window.
	position  uint64    // position is the message's place in the order of sending.
	arrives   time.Time // arrives is the latest time at which it should reach the other relay.
	overtaken time.Time // when a later message got its receipt; zero if none has
}

func (it *item) size() int { return len(it.Data) }

func isSealed(data []byte) bool { return frame.Type(data[frame.BrepTypeOffset]) == frame.TypeSealed }

// A window holds the messages that were sent over a link and await a receipt, oldest first.
type window struct {
	traffic *peering.Traffic // traffic is the link's traffic.
	items   []*item
	index   map[messageKey]*item
	bytes   int
	sent    uint64

	progress time.Time // when the last receipt came, or the wait for one began

	// After a recall, receipts are still due for messages that have left the window.
	recalled        bool
	recalledArrives time.Time // when the oldest of them should have arrived
}

func newWindow(traffic *peering.Traffic, now time.Time) *window {
	return &window{traffic: traffic, index: make(map[messageKey]*item), progress: now}
}

// hasRoom reports whether a message of the given size fits. Any message fits into an empty window.
func (w *window) hasRoom(size int) bool {
	return len(w.items) == 0 || len(w.items) < peering.WindowMessages && w.bytes+size <= peering.WindowBytes
}

// hasOriginalOf reports whether it repeats a message in the window. One receipt cannot answer both.
func (w *window) hasOriginalOf(it *item) bool {
	original := w.index[it.key]
	return original != nil && original.to == it.to
}

// add appends a message, unless one with the same key is there.
func (w *window) add(it *item, now time.Time) bool {
	if w.index[it.key] != nil {
		return false
	}
	if len(w.items) == 0 && !w.recalled {
		w.progress = now
	}
	w.sent++
	it.position, it.overtaken = w.sent, time.Time{}
	w.items = append(w.items, it)
	w.index[it.key] = it
	w.bytes += it.size()
	w.traffic.Unanswered++
	return true
}

// take removes and returns a message, or returns nil if it is not there.
func (w *window) take(key messageKey) *item {
	it := w.index[key]
	if it == nil {
		return nil
	}
	delete(w.index, key)
	i := slices.Index(w.items, it)
	w.items = slices.Delete(w.items, i, i+1)
	w.bytes -= it.size()
	w.traffic.Unanswered--
	return it
}

// takeFor removes and returns the messages for one recipient.
func (w *window) takeFor(client crypto.PublicKey) (items []*item) {
	for _, it := range slices.Clone(w.items) {
		if it.to == client {
			items = append(items, w.take(it.key))
		}
	}
	return items
}

// recall is like takeFor, but the link must still show progress on those messages.
func (w *window) recall(client crypto.PublicKey) []*item {
	if !w.recalled && len(w.items) > 0 {
		w.recalledArrives = w.items[0].arrives
	}
	w.recalled = true
	return w.takeFor(client)
}

// acknowledge records a receipt. It removes and returns the message, or nil if it is not there.
func (w *window) acknowledge(key messageKey, now time.Time) *item {
	if w.recalled {
		w.recalled, w.progress = false, now
	}
	it := w.take(key)
	if it == nil {
		return nil
	}
	w.progress = now
	w.traffic.Answered()
	if len(w.items) > 0 && w.items[0].position < it.position && w.items[0].overtaken.IsZero() {
		w.items[0].overtaken = now
	}
	return it
}

// takeSkipped removes and returns the oldest message if its receipt is overdue although a later
// message has been answered. Otherwise it returns nil.
func (w *window) takeSkipped(now time.Time) *item {
	if len(w.items) == 0 || w.items[0].overtaken.IsZero() || !w.traffic.Late(w.items[0].overtaken, peering.ReceiptTimeout, now) {
		return nil
	}
	return w.take(w.items[0].key)
}

// stalled reports whether the link has stopped answering messages.
func (w *window) stalled(now time.Time) bool {
	var arrives time.Time
	switch {
	case w.recalled:
		arrives = w.recalledArrives
	case len(w.items) > 0:
		arrives = w.items[0].arrives
	default:
		return false
	}
	return now.Sub(w.progress) > peering.ReceiptTimeout && w.traffic.Late(arrives, peering.ReceiptTimeout, now)
}

// flights tracks, by recipient, the messages that are in a window. Until they have been answered,
// no other message for that recipient may take another way, or it could overtake them.
type flights map[crypto.PublicKey]*flight

type flight struct {
	out   *Outbound
	count int
}

// via returns the link on which messages for a client are in flight, or nil.
func (fs flights) via(client crypto.PublicKey) *Outbound {
	if f := fs[client]; f != nil {
		return f.out
	}
	return nil
}

func (fs flights) add(client crypto.PublicKey, out *Outbound) {
	if fs[client] == nil {
		fs[client] = &flight{out: out}
	}
	fs[client].count++
}

// remove counts one message less, and reports whether it was the last.
func (fs flights) remove(client crypto.PublicKey) (last bool) {
	f := fs[client]
	if f.count--; f.count > 0 {
		return false
	}
	delete(fs, client)
	return true
}
