package logstore

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// The catalog tells the scanner which groups have a roster, if the store is no inbox.Lister. Its keys in the State are
// their addresses, and its values are empty. A group is added before its first roster, and removed by a scan that finds
// none. Both happen within group.change, so a removal cannot undo a later addition.
const catalogBucket = "brep-groups-v1"

// storedGroups returns the groups that may have a roster in the store.
func (k *keeper) storedGroups(ctx context.Context) (groups []logs.Group, err error) {
	if k.lister == nil {
		return k.catalogedGroups(ctx)
	}
	stored, err := k.lister.Addressees(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range stored {
		name, ok := a.Key()
		if ok && a.Realm == relay.RealmLog && logs.ID(name).Kind() == logs.KindRoster {
			groups = append(groups, logs.ID(name).Group())
		}
	}
	return groups, nil
}

func (k *keeper) catalogedGroups(ctx context.Context) (groups []logs.Group, err error) {
	for item, err := range k.State.Range(ctx, catalogBucket, "") {
		if err != nil {
			return nil, err
		}
		if len(item.Key) == len(logs.Group{}) {
			groups = append(groups, logs.Group([]byte(item.Key)))
		}
	}
	return groups, nil
}

// catalog adds a group to the catalog, if one is kept and lacks it. The peer's source is charged.
func (s *Session) catalog(ctx context.Context, address logs.Group) error {
	k, key := s.keeper, string(address[:])
	if k.lister != nil {
		return nil
	}
	_, found, err := k.State.Get(ctx, catalogBucket, key)
	if found || err != nil {
		return err
	}
	return s.putState(ctx, catalogBucket, key, nil, true)
}

// catalogUsed adds a group to the catalog if the catalog lacks it although its roster is stored. It checks once for
// each roster that is loaded, and again only if the State fails.
func (s *Session) catalogUsed(g *group) {
	if g.cataloged.Load() {
		return
	}
	err := s.catalog(s.conn.Context(), g.address)
	if err != nil && !errors.Is(err, errStateSpace) {
		s.conn.StoreFailed(err)
		return
	}
	g.cataloged.Store(true)
}

// uncatalog removes a group from the catalog, if one is kept and the group has no roster.
func (k *keeper) uncatalog(ctx context.Context, address logs.Group) error {
	if k.lister != nil {
		return nil
	}
	g := k.acquire(address)
	defer k.release(g)
	return g.change(ctx, func(ctx context.Context) error {
		e, err := g.latest(ctx, address.Roster())
		if e != nil || err != nil {
			return err
		}
		return k.State.Delete(ctx, catalogBucket, string(address[:]))
	})
}
