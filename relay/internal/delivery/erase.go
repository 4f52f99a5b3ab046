package delivery

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Erase deletes all entries for the address a, and everything that is stored about its jobs. It returns the number of messages.
func (r *Router) Erase(ctx context.Context, a msg.Address) (int, error) {
	if r.config.Inbox == nil {
		return 0, nil
	}
	return poolstore.Erase(ctx, r.config.State, a, r.eraseInbox)
}

func (r *Router) eraseInbox(ctx context.Context, a msg.Address) (erased int, _ error) {
	seqs, err := r.listAll(ctx, a)
	if err != nil {
		return 0, err
	}
	for batch := range slices.Chunk(seqs, deleteBatch) {
		n, err := r.config.Inbox.Delete(ctx, a, batch...)
		if r.HoldsMessages(a.Realm) {
			r.config.Ledger.Move(ledger.Stored, ledger.DroppedErased, n)
		}
		r.Removed(a, batch...)
		erased += n
		if err != nil {
			return erased, err
		}
	}
	return erased, nil
}

// listAll returns the numbers of the entries for a. If the store can list them, it includes those that are leased, and
// the expired ones, which a corrected clock would bring back.
func (r *Router) listAll(ctx context.Context, a msg.Address) (seqs []uint64, _ error) {
	if inspector, ok := inbox.As[inbox.Inspector](r.config.Inbox); ok {
		messages, err := inspector.Messages(ctx, a)
		for _, m := range messages {
			seqs = append(seqs, m.Seq)
		}
		return seqs, err
	}
	for e, err := range r.config.Inbox.Entries(ctx, a, 0) {
		if err != nil {
			return nil, err
		}
		seqs = append(seqs, e.Seq)
	}
	return seqs, nil
}
