package handoff

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
)

// A fallback gives messages back to the server, which delivers them to a local session or stores
// them. It also knows which messages can be stored without harm.
type fallback struct {
	cfg      *Config
	attested *locate.Attested
	excluded *exclusions
	underway map[crypto.PublicKey]int // messages whose return is queued, by recipient
}

// store queues the return of a message, or its refusal if it could never leave this relay.
func (b *fallback) store(it *item) {
	if b.excluded.refuses(it) {
		b.cfg.Exec.Later(func() { it.Settle(refusedAsExcluded) })
		return
	}
	b.underway[it.to]++
	b.cfg.Exec.Later(func() {
		it.Return()
		b.cfg.Exec.Lock()
		defer b.cfg.Exec.Unlock()
		if b.underway[it.to]--; b.underway[it.to] == 0 {
			delete(b.underway, it.to)
		}
	})
}

// pending reports whether messages for a client are on their way back.
func (b *fallback) pending(client crypto.PublicKey) bool { return b.underway[client] > 0 }

// hasMail reports whether messages for a client are stored here or about to be.
func (b *fallback) hasMail(client crypto.PublicKey) bool {
	return b.pending(client) || b.cfg.Server.Waiting(locate.AddressOf(client))
}

// needsAttachment reports whether the recipient of a message is expected to use attachments. Any
// relay can claim a legacy client, so a bare claim does not count for such a recipient.
func (b *fallback) needsAttachment(it *item) bool { return isSealed(it.Data) || b.attested.Has(it.to) }

// movable reports whether a message, once stored, could follow its recipient to any linked relay.
// Other messages would be stranded here, so they are stored only after a query that began after
// they were sent has found nothing (spec mesh.md, "When a lookup fails").
func (b *fallback) movable(it *item) bool {
	return b.needsAttachment(it) && !it.Ephemeral && b.cfg.Inbox != nil
}
