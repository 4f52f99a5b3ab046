package storage

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

func current(f *frame.Brep) *frame.Brep {
	f.Flags |= logs.FlagCurrent
	return f
}

func TestFlagCurrentRefusesEarlierEpochs(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, admin := a.host(), b.logPeer(groupAdmin)
		admin.add(document, "anchor")
		anchor := anchorAt(admin.all(document, logs.Anchor{})[0])
		writes := func(text string) []*frame.Brep {
			notice := admin.entry(feed, text)
			deletion := admin.frame(frame.TypeDelete, (&logs.Delete{Notice: notice.Append(nil)}).Append(nil))
			deletion.ID = notice.ID
			return []*frame.Brep{admin.entry(feed, text), deletion, admin.snapshot(anchor, text)}
		}
		second := signRoster(groupOwner, firstRoster, removeMember)
		owner.must(owner.rosterFrame(second, false))

		for _, f := range writes("refused") {
			reply := admin.refused(frame.CodeExpired, current(f))
			assert.Contains(t, reply.Reason, "seal")
			assert.Equal(t, second.ID, reply.Roster)
		}
		assert.Equal(t, "anchor", admin.words(document))
		admin.must(writes("old")...)

		admin.epoch = second.Epoch
		for _, f := range writes("new") {
			admin.must(current(f))
		}
		assert.Equal(t, "old old new new", admin.words(feed))
		assert.Equal(t, "new", admin.words(document))
		for _, id := range []logs.ID{feed, document.Snapshot()} {
			for e, err := range a.server.Inbox.Entries(t.Context(), relay.Address{Realm: relay.RealmLog, Name: string(id[:])}, 0) {
				require.NoError(t, err)
				assert.Zero(t, e.Data[frame.BrepFlagsOffset]&logs.FlagCurrent, "the flag is not stored")
			}
		}
	})
}
