package relay

import (
	"slices"

	"github.com/sotto-relay/sotto/pubsub"
)

// GroupPermissions lists names. An entry that is a valid topic filter allows every name that it
// matches, so "#" allows all. An empty list allows nothing.
type GroupPermissions struct {
	Rooms     []string // Rooms lists the groups that the peer may join and send to, in every realm but RealmBlind.
	Games     []string // Games lists the games in which the peer may look for an opponent.
	BlindKeys []string // BlindKeys lists the keys that the peer may subscribe to, send to, and rotate from and to.
}

// checkGroup returns the refusal for a group, or nil. g may be nil.
func (g *GroupPermissions) checkGroup(a Address) *Refusal {
	switch {
	case g == nil:
	case a.Realm == RealmBlind && !allows(g.BlindKeys, a.Name):
		return errBlindDenied
	case a.Realm != RealmBlind && !allows(g.Rooms, a.Name):
		return errRoomDenied
	}
	return nil
}

// keeps reports whether g allows everything that old does. Either may be nil.
func (g *GroupPermissions) keeps(old *GroupPermissions) bool {
	if g == nil {
		return true
	}
	if all := []string{"#"}; old == nil {
		old = &GroupPermissions{all, all, all}
	}
	keepsAll := func(list, oldList []string) bool {
		return !slices.ContainsFunc(oldList, func(entry string) bool { return !allows(list, entry) })
	}
	return keepsAll(g.Rooms, old.Rooms) && keepsAll(g.Games, old.Games) && keepsAll(g.BlindKeys, old.BlindKeys)
}

// allows reports whether a list has a name, or a filter that covers it.
func allows(list []string, name string) bool {
	return slices.ContainsFunc(list, func(entry string) bool {
		return entry == name || covers(entry, name) && pubsub.Limits{Bytes: len(entry), Levels: len(entry) + 1}.ValidFilter(entry)
	})
}
