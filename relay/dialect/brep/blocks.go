package brep

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/relay"
)

// A recipient has two lists of senders: those that it has blocked, and the contacts for which it has
// reserved room in its inbox (spec native.md, "Frame types"). An entry takes about 128 bytes of memory.
const (
	blocksBucket   = "brep-blocks"
	contactsBucket = "brep-contacts-v1"

	maxBlocks    = 1_000
	maxAllBlocks = 100_000
	maxContacts  = 256
)

var errContacts = &relay.Refusal{Code: relay.CodeQuota, Reason: "too many contacts"}

func newBlocks() *keyLists {
	return &keyLists{bucket: blocksBucket, maxOne: maxBlocks, maxAll: maxAllBlocks, errListFull: errBlocks}
}

func newContacts() *keyLists {
	all := int(memlimit.Share(32*128, 1_000_000))
	return &keyLists{bucket: contactsBucket, maxOne: maxContacts, maxAll: all, errListFull: errContacts}
}

// Reserves reports whether a recipient has reserved room for contacts, and whether a sender is one of
// them. The server calls it for each message that it stores.
func (c *common) Reserves(to, from relay.Address) (reserved, isContact bool) {
	if len(to.Name) != len(crypto.PublicKey{}) || len(from.Name) != len(crypto.PublicKey{}) {
		return false, false
	}
	owner := crypto.PublicKey([]byte(to.Name))
	return c.contacts.length(owner) > 0, c.contacts.has(owner, crypto.PublicKey([]byte(from.Name)))
}

// changeList handles block, unblock, reserve and unreserve.
func (h requestHandler) changeList(ctx context.Context, q *request) error {
	sender, err := q.key()
	if err != nil {
		return err
	}
	x := listing{h.key, sender}
	return h.locked(ctx, func(ctx context.Context) (err error) {
		switch q.verb {
		case "block":
			err = h.common.blocks.add(ctx, h.peerConn, x)
		case "unblock":
			err = h.common.blocks.remove(ctx, h.port.State(), x)
		case "reserve":
			err = h.common.contacts.add(ctx, h.peerConn, x)
		case "unreserve":
			err = h.common.contacts.remove(ctx, h.port.State(), x)
		}
		if err != nil {
			return h.stateRefusal(err)
		}
		h.blocksChanged()
		return h.done(q)
	})
}

// isBlocked lets a client with a direct path learn of a block that another of its processes has made.
func (h requestHandler) isBlocked(_ context.Context, q *request) error {
	sender, err := q.key()
	if err == nil {
		h.respond(q, fmt.Appendf(nil, `{"t":"is_blocked","blocked":%t}`, h.common.blocks.has(h.key, sender)))
	}
	return err
}
