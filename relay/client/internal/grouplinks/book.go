package grouplinks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

var errNoRoom = fmt.Errorf("%w of the identity's links; use the device that made the link", records.ErrFull)

// A book holds the identity's links (spec invitations.md, "Several devices"). The Store has what this device has done,
// and the identity's record what all devices have, as far as there is room. A link is the union of both.
// It is safe for concurrent use.
type book struct {
	cfg    *Config
	stored *store.Invitations

	mu      sync.Mutex
	indexed []byte                 // the record from which secrets was made
	secrets map[invite.Secret]bool // so that a stranger's request does not have the record decoded
}

func newBook(cfg *Config) *book {
	b := &book{cfg: cfg, stored: cfg.Invitations}
	cfg.Records.SetMerge(invite.RecordName, b.mergeRecords)
	return b
}

func (b *book) encode(offers []*invite.Offer, size int) []byte {
	return invite.EncodeRecord(offers, size, b.cfg.Driver.Clock.Now())
}

// mergeRecords implements records.Merge.
func (b *book) mergeRecords(own, theirs []byte) ([]byte, error) {
	offers, err := invite.DecodeRecord(theirs)
	if err != nil {
		return nil, err
	}
	others, err := invite.DecodeRecord(own)
	if err != nil {
		return nil, err
	}
	for _, o := range others {
		o.Shared = false // those at the relay have precedence
	}
	return b.encode(invite.MergeAll(offers, others), records.MaxData), nil
}

// copied returns the links in the device's copy of the record. A record in a newer format has none for this release.
func (b *book) copied() []*invite.Offer {
	offers, _ := invite.DecodeRecord(b.cfg.Records.Cached(invite.RecordName))
	return offers
}

// isShared reports whether the device's copy of the record has a link.
func (b *book) isShared(secret invite.Secret) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	record := b.cfg.Records.Cached(invite.RecordName)
	if !bytes.Equal(record, b.indexed) {
		b.indexed = record
		b.secrets = make(map[invite.Secret]bool)
		offers, _ := invite.DecodeRecord(record)
		for _, o := range offers {
			b.secrets[o.Secret] = true
		}
	}
	return b.secrets[secret]
}

// isRevokedForAll reports whether the device's copy of the record has a link's revocation.
func (b *book) isRevokedForAll(secret invite.Secret) bool {
	return slices.ContainsFunc(b.copied(), func(o *invite.Offer) bool { return o.Secret == secret && o.Revoked })
}

// find returns the link with a secret, or nil. It does not ask the relay.
func (b *book) find(ctx context.Context, secret invite.Secret) (*invite.Offer, error) {
	o, err := b.stored.Offer(ctx, secret)
	if err != nil {
		return nil, err
	}
	if b.isShared(secret) {
		_, o = withStored(b.copied(), o, secret)
	}
	if o != nil && o.IsForgotten(b.cfg.Driver.Clock.Now()) { // After an absence, a forgotten offer may not have been deleted yet.
		return nil, nil
	}
	return o, nil
}

// withStored merges a stored link, which may be nil and is not modified, into those of a record. It also returns
// the resulting link with the secret, or nil.
func withStored(offers []*invite.Offer, stored *invite.Offer, secret invite.Secret) ([]*invite.Offer, *invite.Offer) {
	if stored != nil {
		offers = invite.MergeAll([]*invite.Offer{stored.Clone()}, offers)
	}
	i := slices.IndexFunc(offers, func(o *invite.Offer) bool { return o.Secret == secret })
	if i < 0 {
		return offers, nil
	}
	return offers, offers[i]
}

// storedOffers returns the links in the Store, and forgets the old ones.
func (b *book) storedOffers(ctx context.Context) (kept []*invite.Offer, _ error) {
	all, err := b.stored.Offers(ctx)
	for _, o := range all {
		if o.IsForgotten(b.cfg.Driver.Clock.Now()) {
			b.stored.Forget(ctx, o)
		} else {
			kept = append(kept, o)
		}
	}
	return kept, err
}

// allOffers returns the identity's links. It does not ask the relay.
func (b *book) allOffers(ctx context.Context) ([]*invite.Offer, error) {
	stored, err := b.storedOffers(ctx)
	isForgotten := func(o *invite.Offer) bool { return o.IsForgotten(b.cfg.Driver.Clock.Now()) }
	return slices.DeleteFunc(invite.MergeAll(stored, b.copied()), isForgotten), err
}

// offers returns a group's links in the order of their expiry. It does not ask the relay.
func (b *book) offers(ctx context.Context, n groupdriver.Name) ([]*invite.Offer, error) {
	all, err := b.allOffers(ctx)
	found := slices.DeleteFunc(all, func(o *invite.Offer) bool { return n != NameOf(&o.Link) })
	slices.SortStableFunc(found, func(a, b *invite.Offer) int { return cmp.Compare(a.Expires, b.Expires) })
	return found, err
}

// currentOffers is like offers, but first asks the relay for the record, if the client is connected.
func (b *book) currentOffers(ctx context.Context, n groupdriver.Name) ([]*invite.Offer, error) {
	if b.cfg.Requests.Online() {
		err := b.cfg.Records.Sync(ctx)
		if err != nil && !cannotShare(err) {
			return nil, err
		}
	}
	return b.offers(ctx, n)
}

// cannotShare reports whether an error means that links have to do without the record.
func cannotShare(err error) bool {
	return errors.Is(err, records.ErrUnsupported) || errors.Is(err, records.ErrFull) || errors.Is(err, invite.ErrRecord)
}

// update writes the record with the links that change makes of its present ones. If the relay lets it grow no
// further, it leaves out more applicants.
func (b *book) update(ctx context.Context, change func([]*invite.Offer) ([]*invite.Offer, error)) error {
	write := func(size int) error {
		return b.cfg.Records.Update(ctx, invite.RecordName, func(old []byte) ([]byte, error) {
			offers, err := invite.DecodeRecord(old)
			if err != nil {
				return nil, err
			}
			offers, err = change(offers)
			return b.encode(offers, size), err
		})
	}
	err := write(records.MaxData)
	var full *records.FullError
	if errors.As(err, &full) && full.Capacity > 0 {
		return write(full.Capacity)
	}
	return err
}

// change calls decide with the current form of a link, and makes what that does to it durable: first at the relay,
// and then in the Store. decide is called again if another device has written first.
//
// If the record cannot have the link, only the device that made it may change it.
func (b *book) change(ctx context.Context, secret invite.Secret, decide func(*invite.Offer) error) (*invite.Offer, error) {
	stored, err := b.stored.Offer(ctx, secret)
	if err != nil {
		return nil, err
	}
	var before, after *invite.Offer
	apply := func(offers []*invite.Offer) ([]*invite.Offer, error) {
		offers, after = withStored(offers, stored, secret)
		if after == nil {
			return nil, errNoLink
		}
		before = after.Clone()
		return offers, decide(after)
	}
	err = records.ErrUnsupported
	if b.cfg.Requests.Online() || b.isShared(secret) {
		err = b.update(ctx, apply)
	}
	if err == nil && !after.Shared {
		err = errNoRoom
	}
	if cannotShare(err) {
		_, decideErr := apply(b.copied())
		if decideErr != nil || !after.Copied || isUnchanged(before, after) {
			err = decideErr
		}
	}
	if err != nil {
		return nil, err
	}
	return after, b.save(ctx, stored, before, after)
}

func isUnchanged(before, after *invite.Offer) bool {
	return before.Revoked == after.Revoked && maps.Equal(before.Applicants, after.Applicants)
}

// save writes a change of a link to the Store, which has it as stored, or not at all if that is nil.
func (b *book) save(ctx context.Context, stored, before, after *invite.Offer) error {
	if isUnchanged(before, after) {
		return nil
	}
	if stored == nil || stored.Revoked != after.Revoked {
		err := b.stored.PutTerms(ctx, &after.Terms)
		if err != nil {
			return err
		}
	}
	for key, a := range after.Applicants {
		if a == before.Applicants[key] {
			continue
		}
		err := b.stored.PutApplicant(ctx, after, key, a)
		if err != nil {
			return err
		}
	}
	return nil
}

// outlast stores that a group's links hold beyond an epoch that has ended because a member left. It does not ask the relay.
func (b *book) outlast(ctx context.Context, n groupdriver.Name, from, to uint32) error {
	ctx, cancel := context.WithTimeout(ctx, store.Timeout)
	defer cancel()
	offers, err := b.offers(ctx, n)
	if err != nil {
		return err
	}
	for _, o := range offers {
		if from < o.Epoch || from >= to || o.Departures[from] == to || o.Revoked || len(o.Departures) >= invite.MaxDepartures {
			continue
		}
		err = b.adopt(ctx, o)
		if err == nil {
			err = b.stored.PutDeparture(ctx, o, from, to)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// adopt writes another device's link to the Store, unless it is there.
func (b *book) adopt(ctx context.Context, o *invite.Offer) error {
	if !o.Copied {
		return nil
	}
	stored, err := b.stored.Offer(ctx, o.Secret)
	if stored != nil || err != nil {
		return err
	}
	return b.stored.PutTerms(ctx, &o.Terms)
}

// share adds to the record what only the Store has, as far as the relay can keep it. A client without links makes no request.
func (b *book) share(ctx context.Context) error {
	stored, err := b.storedOffers(ctx)
	if err != nil || len(stored) == 0 && b.cfg.Records.Cached(invite.RecordName) == nil {
		return err
	}
	addStored := func(offers []*invite.Offer) ([]*invite.Offer, error) {
		var clones []*invite.Offer
		for _, o := range stored {
			clones = append(clones, o.Clone())
		}
		return invite.MergeAll(clones, offers), nil
	}
	err = b.cfg.Records.Refresh(ctx)
	if err == nil {
		wanted, _ := addStored(b.copied())
		if !bytes.Equal(b.encode(wanted, records.MaxData), b.cfg.Records.Cached(invite.RecordName)) {
			err = b.update(ctx, addStored)
		}
	}
	if cannotShare(err) {
		return nil
	}
	return err
}
