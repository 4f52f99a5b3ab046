package brep

import (
	"context"

	"github.com/sotto-relay/sotto/internal/brepstore"
)

// erase removes what the relay keeps of the session's identity: what waits in its
// inbox, its cards, the values that it has published to be retained, its lists of
// blocked keys and contacts, its push subscriptions, its records, and which groups it has used or left.
// What fails does not keep the rest.
func (h requestHandler) erase(ctx context.Context, q *request) error {
	recordsErr := h.records().Erase(ctx, h.key) // takes a lock of its own
	return h.locked(ctx, func(ctx context.Context) error { return h.eraseLocked(ctx, q, recordsErr) })
}

func (h requestHandler) eraseLocked(ctx context.Context, q *request, recordsErr error) error {
	state := h.port.State()
	_, err := h.port.EraseInbox(ctx)
	h.port.EraseRetained()
	for _, e := range []error{
		state.Delete(ctx, cardsBucket, string(h.key[:])),
		state.Delete(ctx, lastingBucket, string(h.key[:])),
		state.Delete(ctx, storedFilesBucket, string(h.key[:])),
		state.Delete(ctx, fetchesFilesBucket, string(h.key[:])),
		h.common.blocks.clear(ctx, state, h.key),
		h.common.contacts.clear(ctx, state, h.key),
		h.eraseGroupUse(ctx),
		h.erasePush(ctx),
		recordsErr,
	} {
		if err == nil {
			err = e
		}
	}
	h.blocksChanged()
	if err != nil {
		return h.stateRefusal(err)
	}
	if mesh, ok := h.dialect.Mesh.(cardMesh); ok {
		mesh.ShareCard(h.key, brepstore.CardRecord{}, func(brepstore.CardRecord) {})
	}
	return h.done(q)
}
