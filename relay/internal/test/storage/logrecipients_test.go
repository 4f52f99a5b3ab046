package storage

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

// withRecipients runs f at a relay where holder may write only to the listed keys.
func withRecipients(t *testing.T, holder *crypto.Identity, listed []*crypto.Identity, f func(*rig, *logPeer)) {
	synctest.Test(t, func(t *testing.T) {
		restricted := relay.Permit{Recipients: new(relay.RecipientPermissions)}
		for _, id := range listed {
			restricted.Recipients.Keys = append(restricted.Recipients.Keys, id.Public())
		}
		r := newRig(t, withLogs(inbox.NewMemory(nil), func(s *relay.Server) {
			s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
				if c.Address == relay.KeyAddress(holder.Public()) {
					return restricted, nil
				}
				return relay.Permit{}, nil
			}
		}))
		f(r, r.logPeer(holder))
	})
}

func addOutcast(r *roster.Roster) {
	r.Members = append(slices.Clone(r.Members), roster.Member{Key: groupOutcast.Public(), Since: r.Epoch})
}

func TestRosterMayAddOnlyListedRecipients(t *testing.T) {
	t.Run("to a new group", func(t *testing.T) {
		withRecipients(t, groupOwner, []*crypto.Identity{groupAdmin}, func(_ *rig, owner *logPeer) {
			owner.refused(frame.CodeDenied, owner.rosterFrame(firstRoster, false))
			owner.must(owner.rosterFrame(signRoster(groupOwner, nil, removeMember), false))
		})
	})
	t.Run("even if the list has the session's own key", func(t *testing.T) {
		withRecipients(t, groupOwner, []*crypto.Identity{groupOwner, groupAdmin, groupMember}, func(_ *rig, owner *logPeer) {
			owner.must(owner.rosterFrame(firstRoster, false))
			for _, repair := range []bool{false, true} {
				owner.refused(frame.CodeDenied, owner.rosterFrame(signRoster(groupOwner, firstRoster, addOutcast), repair))
			}
		})
	})
	t.Run("also as the owner", func(t *testing.T) {
		withRecipients(t, groupAdmin, []*crypto.Identity{groupMember}, func(_ *rig, admin *logPeer) {
			admin.refused(frame.CodeDenied, admin.rosterFrame(firstRoster, true))
			admin.refused(frame.CodeDenied, admin.rosterFrame(signRoster(groupAdmin, nil, nil), true))
		})
	})
	t.Run("but may keep and remove others", func(t *testing.T) {
		withRecipients(t, groupAdmin, nil, func(r *rig, admin *logPeer) {
			r.host()
			admin.refused(frame.CodeDenied, admin.rosterFrame(signRoster(groupAdmin, firstRoster, addOutcast), false))
			kept := signRoster(groupAdmin, firstRoster, nil)
			admin.must(admin.rosterFrame(kept, false), admin.rosterFrame(signRoster(groupAdmin, kept, removeMember), false))
		})
	})
	t.Run("unless its signer is listed", func(t *testing.T) {
		withRecipients(t, groupMember, []*crypto.Identity{groupOwner}, func(_ *rig, member *logPeer) {
			member.must(member.rosterFrame(firstRoster, true))
			member.refused(frame.CodeDenied, member.rosterFrame(signRoster(groupAdmin, firstRoster, addOutcast), false))
			member.must(member.rosterFrame(signRoster(groupOwner, firstRoster, addOutcast), false))
		})
	})
}
