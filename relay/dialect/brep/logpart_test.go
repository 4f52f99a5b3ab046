package brep

import (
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
		assert.Empty(t, read(member, firstRoster), "its block is invalid")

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
		owner.must(owner.rosterFrame(signRoster(groupOwner, second, removeMember), false))
		member.refused(frame.CodeNotInRoom, member.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part}))
	})
}
