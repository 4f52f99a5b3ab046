package handoff

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// settleDelay is how long the changes of an inbox are collected before it is searched.
const settleDelay = 20 * time.Millisecond

// Borrowed holds the entries that durable relays have sent to this one, which is not. Each gets its DONE only when it has left
// the inbox, so the other relay keeps it until then.
//
// An entry that was evicted, has expired or was erased gets its DONE too. It would otherwise be delivered after its
// sender has been told of its end, or after it was deleted on purpose.
type Borrowed struct {
	cfg   *Config
	loans map[crypto.PublicKey][]*loan // loans is keyed by recipient.
	due   map[crypto.PublicKey]bool    // the inboxes that are about to be searched
}

type loan struct {
	key    deliveryKey
	link   *peering.Link
	number uint64 // number is the entry's number on the link.
	since  time.Time
}

func newBorrowed(cfg *Config) *Borrowed {
	return &Borrowed{cfg: cfg, loans: make(map[crypto.PublicKey][]*loan), due: make(map[crypto.PublicKey]bool)}
}

// add takes an entry that has been put into the inbox.
func (b *Borrowed) add(x *loan) {
	client := x.key.to
	onLink := 0
	for _, other := range b.loans[client] {
		if other.link == x.link {
			onLink++
		}
	}
	if onLink < 2*maxLeases { // an honest relay sends fewer
		b.loans[client] = append(b.loans[client], x)
	}
	b.Removed(client) // it may have been read already
}

// Removed reports that entries have left a client's inbox.
func (b *Borrowed) Removed(client crypto.PublicKey) {
	if len(b.loans[client]) == 0 || b.due[client] {
		return
	}
	b.due[client] = true
	b.cfg.Exec.Go(func() {
		if ctx := b.cfg.Exec.Context(); retry.Sleep(ctx, settleDelay) {
			b.settle(ctx, client)
		}
	})
}

// movesOn forgets an entry that is being sent to yet another relay, and so will leave the inbox unread.
func (b *Borrowed) movesOn(key deliveryKey) {
	b.forget(key.to, func(x *loan) bool { return x.key == key })
}

// sweep forgets the entries whose leases have run out. The other relay still has them, and sends them again.
func (b *Borrowed) sweep(now time.Time) {
	for client := range b.loans {
		b.forget(client, func(x *loan) bool { return now.Sub(x.since) > LeaseTimeout })
	}
}

func (b *Borrowed) forget(client crypto.PublicKey, match func(*loan) bool) {
	b.loans[client] = slices.DeleteFunc(b.loans[client], match)
	if len(b.loans[client]) == 0 {
		delete(b.loans, client)
	}
}

// The methods from here on are called without the lock.

// settle answers those of a client's entries that have left the inbox.
func (b *Borrowed) settle(ctx context.Context, client crypto.PublicKey) {
	exec := b.cfg.Exec
	exec.Lock()
	delete(b.due, client)
	searched := slices.Clone(b.loans[client]) // later ones may be missed
	exec.Unlock()

	unread, err := b.unread(ctx, client)
	if err != nil {
		return // their leases run out
	}
	exec.Lock()
	defer exec.Unlock()
	done := make(map[*peering.Link][]uint64)
	b.forget(client, func(x *loan) bool {
		hasLeft := slices.Contains(searched, x) && !unread[x.key.messageKey]
		if hasLeft {
			done[x.link] = append(done[x.link], x.number)
		}
		return hasLeft
	})
	for link, numbers := range done {
		link.Send(frame.TypeDone, linkframe.AppendEntryNumbers(nil, numbers...))
	}
}

// unread returns the messages in a client's inbox. It misses those that are leased, which only a transfer does; see movesOn.
func (b *Borrowed) unread(ctx context.Context, client crypto.PublicKey) (map[messageKey]bool, error) {
	keys := make(map[messageKey]bool)
	for e, err := range b.cfg.Inbox.Entries(ctx, locate.AddressOf(client), 1) {
		if err != nil {
			return nil, err
		}
		sender, _ := locate.ClientOf(e.From)
		keys[messageKey{sender, brepstore.OriginalID(e)}] = true
	}
	return keys, nil
}
