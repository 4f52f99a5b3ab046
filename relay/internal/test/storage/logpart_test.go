package storage

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

func TestReadOfAPart(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		member := r.logPeer(groupMember)
		read := func(p *logPeer, want *roster.Roster) map[crypto.PublicKey][]byte {
			reply := p.call(p.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part}))
			require.Len(t, reply.Entries, 1, reply.Reason)
			require.NotZero(t, reply.Flags&logs.Last)
			f, err := frame.DecodeBrep(reply.Entries[0].Frame)
			require.NoError(t, err)
			require.Equal(t, frame.TypeRoster, f.Type)
			require.EqualValues(t, 2, f.Payload[0])
			got, block, err := roster.ParsePart(f.Payload[1:])
			require.NoError(t, err)
			require.Equal(t, want.ID, got.ID)
			return block.Frames
		}
		assert.Empty(t, read(member, firstRoster), "its block has no frames")

		block := roster.KeyBlock{Frames: make(map[crypto.PublicKey][]byte)}
		for _, to := range []crypto.PublicKey{groupAdmin.Public(), groupMember.Public()} {
			block.Frames[to] = (&frame.Brep{Type: frame.TypeSealed, Payload: to[:]}).Append(nil)
		}
		second := signRoster(groupOwner, firstRoster, func(r *roster.Roster) { r.KeyBlock = block.Encode() })
		owner.must(owner.rosterFrame(second, false))
		key := groupMember.Public()
		assert.Equal(t, map[crypto.PublicKey][]byte{key: block.Frames[key]}, read(member, second))

		before := store.queries.Load()
		assert.Empty(t, read(owner, second))
		assert.Equal(t, before, store.queries.Load(), "further members are served from memory")

		current := member.call(member.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part, After: logs.Anchor{ID: second.ID}}))
		assert.Equal(t, logs.Reply{Flags: logs.Last | logs.CaughtUp, Roster: second.ID}, current)
		member.refused(frame.CodeMalformed, member.readFrame(logs.Read{Log: feed, Mode: logs.Part}))
		owner.change(second, func(r *roster.Roster) {
			removeMember(r)
			r.KeyBlock = keyBlock(0)
		})
		member.refused(frame.CodeNotInRoom, member.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part}))
	})
}

// blockWithFrame returns a key block with 100 bytes of log keys, and a frame for one key.
func blockWithFrame(to crypto.PublicKey) []byte {
	sealed := (&frame.Brep{Type: frame.TypeSealed, Payload: to[:]}).Append(nil)
	return slices.Concat(keyBlock(100), []byte{0, byte(len(sealed))}, sealed)
}

// reducedBlock returns the key block in the reply to a read of a part of r.
func (p *logPeer) reducedBlock(r *roster.Roster, read *frame.Brep) []byte {
	p.t.Helper()
	reply := p.call(read)
	require.Len(p.t, reply.Entries, 1, reply.Reason)
	block, ok := bytes.CutPrefix(reply.Entries[0].Frame[frame.BrepHeaderSize:], append([]byte{roster.PartMarker}, r.Encoded...))
	require.True(p.t, ok)
	return block
}

func TestReadOfAnInvitation(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		block := blockWithFrame(groupMember.Public())
		second := owner.change(firstRoster, func(r *roster.Roster) { r.KeyBlock = block })
		member, outcast := r.logPeer(groupMember), r.logPeer(groupOutcast)
		assert.Equal(t, block, member.reducedBlock(second, member.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part})))
		for _, anchor := range []logs.Anchor{{}, {ID: [16]byte{1}}} {
			assert.Equal(t, slices.Concat(keyBlock(0), block[4+100:]), member.reducedBlock(second, member.invitation(anchor)))
		}
		assert.Empty(t, member.call(member.invitation(logs.Anchor{ID: second.ID})).Entries)
		member.requireGroup(second, false)
		member.refused(frame.CodeMalformed, member.readFrame(logs.Read{Log: feed, Mode: logs.Invitation}))
		outcast.refused(frame.CodeNotInRoom, outcast.invitation(logs.Anchor{}))
	})
}

func TestOversizedKeyBlocksAreRefused(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		for _, c := range []struct {
			block  []byte
			code   frame.Code
			reason string
		}{
			{[]byte("keys"), frame.CodeMalformed, "key block cannot be parsed"},
			{keyBlock(40_000), frame.CodeTooLarge, "more than 1023 log keys"},
			{blockWithFrame(groupOutcast.Public()), frame.CodeTooLarge, "not listed"},
		} {
			bad := signRoster(groupOwner, firstRoster, func(r *roster.Roster) { r.KeyBlock = c.block })
			assert.Contains(t, owner.refused(c.code, owner.rosterFrame(bad, false)).Reason, c.reason)
		}
		owner.requireGroup(firstRoster, true)
	})
}

func TestOversizedKeyBlockInTheStore(t *testing.T) {
	listingBubble(t, func(t *testing.T, r *rig, store *listingStore) {
		large := signRoster(groupOwner, nil, func(r *roster.Roster) { r.KeyBlock = keyBlock(500_000) })
		storeUnannounced(t, store, large)
		member := r.logPeer(groupMember)
		assert.Equal(t, keyBlock(0), member.reducedBlock(large, member.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part})))
		assert.Greater(t, len(member.all(rosterLog, logs.Anchor{})[0].Frame), 500_000)
		member.add(feed, "hello")
		r.logPeer(groupOwner).change(large, func(r *roster.Roster) { r.KeyBlock = keyBlock(0) })
	})
}
