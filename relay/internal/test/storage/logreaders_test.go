package storage

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

// The read-only group of these tests has the same people as the ordinary one. groupMember is its reader.
var (
	newsRoster = signRoster(groupOwner, nil, func(r *roster.Roster) {
		r.Admins = roster.SignAdmins(groupOwner, crypto.GroupID([]byte("12345678readers1")), 1, r.Admins.Keys)
	})
	newsFeed     = inNews(feed)
	newsDocument = inNews(document)
)

func inNews(log logs.ID) logs.ID {
	address := newsRoster.Address()
	copy(log[:], address[:])
	return log
}

// withAdmins returns the successor of old that has the given epoch and admins.
func withAdmins(old *roster.Roster, epoch uint32, admins ...crypto.PublicKey) *roster.Roster {
	return signRoster(groupOwner, old, func(r *roster.Roster) {
		r.Epoch = epoch
		r.Admins = roster.SignAdmins(groupOwner, r.Admins.Group, r.Admins.Serial+1, admins)
	})
}

func TestOnlyAdminsWriteInAReadOnlyGroup(t *testing.T) {
	testenv.Medium(t)
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner := a.logPeer(groupOwner)
		reader := b.logPeer(groupMember)
		reader.must(reader.rosterFrame(newsRoster, true)) // a reader may repair the relay
		owner.add(newsFeed, "news")
		b.logPeer(groupAdmin).add(newsDocument, "text")
		header := logs.Header{Log: newsDocument, Epoch: 1, Anchor: anchorAt(reader.all(newsDocument, logs.Anchor{})[0])}
		writes := func() []*frame.Brep {
			return []*frame.Brep{
				reader.entry(newsFeed, "post"),
				reader.entry(newsDocument, "edit"),
				reader.logFrame(frame.TypeSnapshot, header.Append(nil, frame.TypeSnapshot), []byte("state")),
				reader.deleteFrame(reader.entry(newsFeed, "notice")),
			}
		}
		expectRefusals := func(latest *roster.Roster, inFeed, inDocument string) {
			t.Helper()
			for _, f := range writes() {
				reply := reader.refused(frame.CodeDenied, f)
				require.Equal(t, "only the owner and the admins can write in this group", reply.Reason)
				require.Equal(t, latest.ID, reply.Roster)
			}
			require.Equal(t, inFeed, reader.words(newsFeed))
			require.Equal(t, inDocument, reader.words(newsDocument))
		}
		expectRefusals(newsRoster, "news", "text")

		promotion := withAdmins(newsRoster, 1, groupAdmin.Public(), groupMember.Public())
		owner.must(owner.rosterFrame(promotion, false))
		reader.must(writes()...)

		demotion := withAdmins(promotion, 2, groupAdmin.Public())
		owner.must(owner.rosterFrame(demotion, false))
		expectRefusals(demotion, "news post notice", "state edit")
	})
}

func TestDemotingAWriterNeedsANewEpoch(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		owner.must(owner.rosterFrame(withAdmins(firstRoster, 1), false)) // in an ordinary group it does not
		owner.must(owner.rosterFrame(newsRoster, false))
		for _, isRepair := range []bool{false, true} {
			reply := owner.refused(frame.CodeDenied, owner.rosterFrame(withAdmins(newsRoster, 1), isRepair))
			require.Contains(t, reply.Reason, "must start a new epoch")
			require.Equal(t, newsRoster.ID, reply.Roster)
		}
	})
}

func TestAWriterCannotOutrunItsDemotionWithEpochs(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		owner.must(owner.rosterFrame(newsRoster, false))
		admin := r.logPeer(groupAdmin)
		admin.must(admin.rosterFrame(signRoster(groupAdmin, newsRoster, func(r *roster.Roster) { r.Epoch = 9 }), false))
		owner.must(owner.rosterFrame(withAdmins(newsRoster, 2), true))
		admin.refused(frame.CodeDenied, admin.entry(newsFeed, "post"))
	})
}

func TestOnlyAWriterIsAskedForASnapshot(t *testing.T) {
	logBubble(t, func(s *relay.Server) { s.Limits.LogEntries = 4 }, func(t *testing.T, r *rig, owner *logPeer) {
		var online []*logPeer
		crowded := signRoster(groupOwner, newsRoster, func(next *roster.Roster) {
			next.Members = []roster.Member{{Key: groupAdmin.Public(), Since: 1}}
			for range 20 {
				reader := testenv.Identity(t)
				next.Members = append(next.Members, roster.Member{Key: reader.Public(), Since: 1})
				online = append(online, r.logPeer(reader))
			}
		})
		owner.must(owner.rosterFrame(crowded, false))
		owner.add(newsDocument, "first")
		writer := r.logPeer(groupAdmin)
		reads := make(map[*logPeer]*frame.Brep)
		for _, p := range append(online, writer) {
			reads[p] = p.follow(newsDocument, logs.Anchor{})
			p.catchUp(reads[p])
		}
		synctest.Wait()

		owner.add(newsDocument, "second")
		for p, read := range reads {
			require.Equal(t, p == writer, p.reply(read).Flags&logs.SnapshotWanted != 0)
		}
	})
}

func TestAReaderWhoWritesHearsOfAMove(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		owner.must(owner.rosterFrame(newsRoster, false))
		owner.move(func(m *roster.Move) { m.Group = newsRoster.Admins.Group })
		reader := r.logPeer(groupMember)
		reader.refusedForMove(reader.entry(newsFeed, "post"))
	})
}
