package brep

import (
	"context"
	"errors"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/brepletter"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// A common is what the sessions of a server have in common. It is shared under
// their realm, and so is told of messages whose sender is away.
type common struct {
	brepletter.Reader // tells the core which stored messages cause pushes

	memory *memory
	locks  statelock.Locks // locks has a lock for each key.

	releaseWarnings rate.Sometimes // releaseWarnings limits the warnings about peers of other releases.

	// What the state store keeps.
	blocks, contacts                       *keyLists
	lists                                  *mirror.Loader // lists loads the blocks and the contacts.
	cards, storedFiles, v2Keys, legacyKeys table
	lastingCards, fetchesFiles             table
	stateShare                             fairshare.Guard
}

var (
	_ relay.Follower = (*common)(nil)
	_ relay.Replacer = (*common)(nil)
)

// newCommon is the argument of Port.Shared.
func (s *session) newCommon() any {
	server, _ := host.Of(s.port)
	blocks, contacts := newBlocks(), newContacts()
	return &common{
		memory: newMemory(), blocks: blocks, contacts: contacts,
		releaseWarnings: rate.Sometimes{Interval: time.Minute},

		lists:        newListLoader(server, blocks, contacts),
		cards:        table{bucket: cardsBucket, kept: keptCards, expires: true},
		lastingCards: table{bucket: lastingBucket, kept: keptCards},
		storedFiles:  table{bucket: storedFilesBucket, kept: keptCards, expires: true},
		fetchesFiles: table{bucket: fetchesFilesBucket, kept: keptCards, expires: true},
		v2Keys:       table{bucket: v2Bucket, kept: keptV2Keys},
		legacyKeys:   table{bucket: brepstore.LegacyBucket, kept: keptV2Keys},
	}
}

// locked calls change while no other session, on any node, changes what the state store keeps for
// the peer's key.
func (h requestHandler) locked(ctx context.Context, change func(context.Context) error) error {
	var result error
	err := h.common.locks.Do(ctx, h.port.State(), "brep", string(h.key[:]), func(ctx context.Context) error {
		result = change(ctx)
		return nil
	})
	if err != nil {
		return h.stateRefusal(err)
	}
	return result
}

// stateRefusal converts a storage error into a refusal that may be shown to the peer, and counts
// unexpected ones.
func (h requestHandler) stateRefusal(err error) error {
	var r *relay.Refusal
	switch {
	case errors.As(err, &r):
		return err
	case errors.Is(err, inbox.ErrStorageFull):
		return &relay.Refusal{Code: relay.CodeStorageFull, Err: err}
	}
	h.stateFailed(err)
	return &relay.Refusal{Code: relay.CodeInternal, Err: err}
}
