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

// borrowedPoll is how often the inbox is searched for borrowed entries.
const borrowedPoll = 20 * time.Millisecond

// borrowed holds the entries that a durable relay has sent to this one, which is not. Each gets its DONE only when it has left
// the inbox, so the other relay keeps it until then. A goroutine watches the inbox while there are any.
type borrowed struct {
	cfg     *Config
	link    *peering.Link
	entries map[crypto.PublicKey][]loan // by recipient; nil while there is no goroutine
}

type loan struct {
	key    messageKey
	number uint64 // on the link
	since  time.Time
}

// add takes an entry that is in the inbox. It requires the lock.
func (b *borrowed) add(number uint64, key deliveryKey, now time.Time) {
	if b.entries == nil {
		b.entries = make(map[crypto.PublicKey][]loan)
		b.cfg.Exec.Go(b.watch)
	}
	if len(b.entries[key.to]) < 2*maxLeases { // an honest relay sends fewer
		b.entries[key.to] = append(b.entries[key.to], loan{key.messageKey, number, now})
	}
}

func (b *borrowed) watch() {
	exec := b.cfg.Exec
	for retry.Sleep(exec.Context(), borrowedPoll) {
		exec.Lock()
		counts := make(map[crypto.PublicKey]int) // later entries may be missed by the search
		for client, loans := range b.entries {
			counts[client] = len(loans)
		}
		if len(counts) == 0 {
			b.entries = nil
		}
		exec.Unlock()
		if len(counts) == 0 {
			return
		}
		for client, count := range counts {
			b.settle(exec.Context(), client, count)
		}
	}
}

// settle answers those of a client's first entries that have left the inbox. It forgets the others if the client has gone, or
// their leases have run out: the other relay still has them, and sends them again.
func (b *borrowed) settle(ctx context.Context, client crypto.PublicKey, count int) {
	isOnline := b.cfg.online(client)
	unread, err := b.unread(ctx, client)
	b.cfg.Exec.Lock()
	defer b.cfg.Exec.Unlock()
	var done []uint64
	loans := b.entries[client]
	kept := slices.DeleteFunc(slices.Clone(loans[:count]), func(x loan) bool {
		if err == nil && !unread[x.key] {
			done = append(done, x.number)
			return true
		}
		return !isOnline || time.Since(x.since) > LeaseTimeout
	})
	b.entries[client] = append(kept, loans[count:]...)
	if len(b.entries[client]) == 0 {
		delete(b.entries, client)
	}
	if len(done) > 0 {
		b.link.Send(frame.TypeDone, linkframe.AppendEntryNumbers(nil, done...))
	}
}

// unread returns the messages in a client's inbox.
func (b *borrowed) unread(ctx context.Context, client crypto.PublicKey) (map[messageKey]bool, error) {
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
