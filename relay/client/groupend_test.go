package client

import (
	"bytes"
	"encoding/hex"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

// isListed reports whether the relay's list has the group of m.
func (m *teammate) isListed(t *testing.T) bool {
	answer, err := m.requests.Do(t.Context(), logs.GroupsRequest(""))
	require.NoError(t, err)
	return bytes.Contains(answer.Payload, hex.AppendEncode(nil, m.name.ID[:]))
}

func hostedGroup(t *testing.T, c *Client) *Group {
	g, err := c.NewGroup(t.Context())
	require.NoError(t, err)
	require.NoError(t, g.change(t.Context(), groups.Host))
	return g
}

// clientWithLittleMemory returns a Client without a Store, whose store in memory has 64 KiB.
func clientWithLittleMemory(r *rig) *Client {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 20))
	return r.client(testenv.NumberedIdentity(255), nil)
}

func TestEndedGroupCostsNoWork(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		member := owner.invite(t, 2)
		require.NoError(t, owner.Remove(t.Context(), member.key))
		require.True(t, owner.isListed(t))
		require.NoError(t, owner.Leave(t.Context()))
		require.False(t, owner.isListed(t))
		quiesce()
		for _, m := range []*teammate{owner, member, owner, member} {
			require.ErrorIs(t, m.Group.Err(), ErrRemoved)
			require.Zero(t, m.groups.driver.Machines())
			names, _ := m.groups.table.Names()
			require.Empty(t, names)
			m.start()
		}
	})
}

func TestReplayedRosterDoesNotBringBackAnEndedGroup(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		member := owner.invite(t, 2)
		withMember := r.rosterEntries(owner.Group)
		require.NoError(t, member.Close())
		require.NoError(t, owner.Remove(t.Context(), member.key))
		require.NoError(t, owner.Leave(t.Context()))

		dropEntry := func([]byte) ([]byte, error) { return []byte{1}, nil } // as a full record does
		require.NoError(t, owner.records.Update(t.Context(), "groups", dropEntry))
		r.restartWith(withMember)
		prefix, content := roster.Signal{Kind: roster.Changed, Group: owner.name.Address(), Epoch: 1}.Encode()
		sender := r.client(member.id, nil).sender // a signal has only the group's address
		_, err := sender.sendToIdentity(t.Context(), owner.key, newMessageID(string(prefix), false), content)
		require.NoError(t, err)
		quiesce()
		require.Empty(t, owner.Groups())
		require.ErrorIs(t, owner.change(t.Context(), groups.Compare), ErrRemoved)
		owner.start()
		require.Empty(t, owner.Groups())
	})
}

func TestLoginRepeatsAnEndThatTheRelayHasLost(t *testing.T) {
	for _, isNewDevice := range []bool{false, true} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			owner.host(t)
			backup := r.rosterEntries(owner.Group)
			require.NoError(t, owner.Leave(t.Context()))
			require.NoError(t, owner.Close())
			r.restartWith(backup)
			if isNewDevice {
				owner.store = nil
			}
			owner.start()
			require.False(t, owner.isListed(t))
			require.Empty(t, owner.Groups())
		})
	}
}

func TestEndedGroupsDoNotFillTheStoreInMemory(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, _ *teammate) {
		c := clientWithLittleMemory(r)
		for range 400 {
			g, err := c.NewGroup(t.Context())
			require.NoError(t, err)
			require.NoError(t, g.Leave(t.Context()))
		}
	})
}

func TestOtherDeviceHearsOfAnEndAlthoughTheRecordIsFull(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, phone *teammate) {
		require.NoError(t, phone.records.Update(t.Context(), "groups", func([]byte) ([]byte, error) {
			record := []byte{1}
			for i := 0; len(record)+55 <= records.MaxData; i++ {
				name := [48]byte{byte(i >> 8), byte(i)}
				record = append(record, name[:]...)
				record = append(record, 1, 1, 2, 0, 0, 0, 0) // left in epoch 2
			}
			return record, nil
		}))
		phone.host(t)
		require.NoError(t, phone.Close())
		laptop := phone.device()
		require.NoError(t, laptop.Leave(t.Context()))
		hostedGroup(t, laptop.Client) // which needs room
		require.NoError(t, laptop.Close())
		phone.start()
		require.ErrorIs(t, phone.Group.Err(), ErrRemoved)
	})
}
