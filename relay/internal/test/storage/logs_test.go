package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

func TestLogIsReadAndFollowed(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		check := func() logs.Reply { return member.call(member.readFrame(logs.Read{Log: feed, Mode: logs.Check})) }
		require.Equal(t, logs.Reply{Flags: logs.Last | logs.CaughtUp, Roster: firstRoster.ID}, check())
		live := member.follow(feed, logs.Anchor{})
		require.Equal(t, logs.Reply{Flags: logs.CaughtUp, Roster: firstRoster.ID}, member.reply(live))

		one := owner.entry(feed, "one")
		require.Equal(t, logs.Reply{Flags: logs.Last, Roster: firstRoster.ID}, owner.call(one))
		first := member.catchUp(live)
		require.Equal(t, one.Append(nil), first[0].Frame)
		require.Equal(t, logs.Reply{Flags: logs.Last, Roster: firstRoster.ID}, check())

		owner.must(one) // its confirmation was lost
		member.add(feed, "two")
		require.Equal(t, "two", wordsOf(member.catchUp(live)))
		owner.add(feed, "three")
		require.Equal(t, "one two three", owner.words(feed))
		require.Equal(t, "two three", wordsOf(owner.all(feed, anchorAt(first[0]))))
		require.Empty(t, owner.words(document))

		// After a restore, another entry can have the same seq.
		member.refused(frame.CodeNotFound, member.readFrame(logs.Read{Log: feed, After: logs.Anchor{Seq: first[0].Seq}, Credit: 1}))

		limited := member.readFrame(logs.Read{Log: feed, Credit: uint32(len(first[0].Frame) + 1)})
		r := member.call(limited)
		entries := r.Entries
		if r.Flags == 0 { // the entry that exceeds the credit may have a reply of its own
			r = member.reply(limited)
			entries = append(entries, r.Entries...)
		}
		require.Equal(t, "one two", wordsOf(entries))
		require.EqualValues(t, logs.Last, r.Flags, "the credit is spent")
	})
}

func TestLiveReadersGetEveryWritersEntriesInOrder(t *testing.T) {
	testenv.Medium(t)
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		const each = 300
		peers := []*logPeer{a.host(), b.logPeer(groupAdmin), b.logPeer(groupMember)}
		var reads []*frame.Brep
		for _, p := range peers {
			reads = append(reads, p.follow(feed, logs.Anchor{}))
		}
		for n := range each {
			for i, p := range peers {
				p.send(p.entry(feed, fmt.Sprintf("%d:%d:%s", i, n, strings.Repeat("x", n%7*400))))
			}
		}
		var orders []string
		for i, p := range peers {
			var entries []logs.Entry
			for len(entries) < each*len(peers) {
				entries = append(entries, p.catchUp(reads[i])...)
			}
			orders = append(orders, wordsOf(entries))
		}
		next := make([]int, len(peers))
		for word := range strings.FieldsSeq(orders[0]) {
			writer := int(word[0] - '0')
			require.True(t, strings.HasPrefix(word, fmt.Sprintf("%d:%d:", writer, next[writer])))
			next[writer]++
		}
		require.True(t, orders[0] == orders[1] && orders[0] == orders[2] && orders[0] == peers[0].words(feed))
	})
}

func TestRemovedMemberReadsAndWritesNothing(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member, admin := a.host(), b.logPeer(groupMember), b.logPeer(groupAdmin)
		member.add(feed, "before")
		live, adminLive := member.follow(feed, logs.Anchor{}), admin.follow(feed, logs.Anchor{})
		member.catchUp(live)
		admin.catchUp(adminLive)

		second := signRoster(groupOwner, firstRoster, removeMember)
		owner.epoch = 2
		owner.refused(frame.CodeExpired, owner.entry(feed, "early"))
		owner.must(owner.rosterFrame(second, false), owner.entry(feed, "after"))
		for _, f := range []*frame.Brep{
			member.entry(feed, "late"), member.snapshot(logs.Anchor{Seq: 1}, "late"),
			member.readFrame(logs.Read{Log: feed, Credit: 1}), member.readFrame(logs.Read{Log: rosterLog}),
			member.readFrame(logs.Read{Log: feed, Mode: logs.Check}),
		} {
			require.Zero(t, member.refused(frame.CodeNotInRoom, f).Roster)
		}
		require.Equal(t, frame.CodeNotInRoom, member.reply(live).Code)
		member.refused(frame.CodeExpired, member.rosterFrame(firstRoster, true))

		r := admin.reply(adminLive)
		require.Equal(t, "after", wordsOf(r.Entries))
		require.Equal(t, second.ID, r.Roster)
		require.Equal(t, "before after", owner.words(feed))
	})
}

func TestRosterSuccession(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, admin := a.host(), b.logPeer(groupAdmin)
		owner.must(owner.rosterFrame(firstRoster, false))

		// Two admins at once.
		rosters := []*roster.Roster{signRoster(groupOwner, firstRoster, nil), signRoster(groupAdmin, firstRoster, removeMember)}
		frames := []*frame.Brep{owner.rosterFrame(rosters[0], false), admin.rosterFrame(rosters[1], false)}
		owner.send(frames[0])
		admin.send(frames[1])
		replies := []logs.Reply{owner.reply(frames[0]), admin.reply(frames[1])}
		require.ElementsMatch(t, []frame.Code{0, frame.CodeExpired}, []frame.Code{replies[0].Code, replies[1].Code})
		won := 0
		if replies[0].Code != 0 {
			won = 1
		}
		current := rosters[won]
		require.Equal(t, current.ID, replies[1-won].Roster)

		r := admin.call(admin.readFrame(logs.Read{Log: rosterLog}))
		require.Len(t, r.Entries, 1)
		require.Equal(t, frames[won].Append(nil), r.Entries[0].Frame)
		r = admin.call(admin.readFrame(logs.Read{Log: rosterLog, After: logs.Anchor{ID: current.ID}}))
		require.Equal(t, logs.Reply{Flags: logs.Last | logs.CaughtUp, Roster: current.ID}, r)

		// A restored relay is behind.
		owner.refused(frame.CodeExpired, owner.rosterFrame(signRoster(groupOwner, rosters[1-won], nil), true))
		ahead := signRoster(groupOwner, signRoster(groupOwner, current, nil), nil)
		admin.refused(frame.CodeExpired, admin.rosterFrame(ahead, false))
		admin.must(admin.rosterFrame(ahead, true))
		require.Equal(t, ahead.ID, owner.call(owner.entry(feed, "x")).Roster)

		entries, _, err := a.server.LogTotals(t.Context())
		require.NoError(t, err)
		require.Equal(t, 2, entries, "one roster and one entry")
	})
}

func TestOwnerOverrulesAnAdminButNotItsOtherDevice(t *testing.T) {
	withoutAdmins := func(r *roster.Roster) { r.Admins = roster.SignAdmins(groupOwner, crypto.GroupID{1}, 2, nil) }
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, admin := a.host(), b.logPeer(groupAdmin)
		overrule := func() *frame.Brep {
			f := owner.rosterFrame(signRoster(groupOwner, firstRoster, withoutAdmins), true)
			f.Flags |= logs.FlagBased
			binary.BigEndian.PutUint32(f.ID[:], firstRoster.Admins.Serial)
			return f
		}
		byOtherDevice := signRoster(groupOwner, firstRoster, nil)
		owner.must(owner.rosterFrame(byOtherDevice, false))
		owner.refused(frame.CodeExpired, overrule())

		admin.must(admin.rosterFrame(signRoster(groupAdmin, byOtherDevice, nil), false))
		owner.must(overrule())
	})
}

func TestFeedDropsAndDocumentRefuses(t *testing.T) {
	onEveryStore(t, relay.Limits{LogEntries: 3, LogBytes: 1000}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		owner.add(feed, "a")
		dropped := anchorAt(member.all(feed, logs.Anchor{})[0])
		owner.add(feed, "b c d")
		require.Equal(t, "b c d", member.words(feed))
		member.refused(frame.CodeNotFound, member.readFrame(logs.Read{Log: feed, After: dropped, Credit: 1}))
		large := strings.Repeat("x", 600)
		owner.add(feed, large)
		require.Equal(t, "d "+large, member.words(feed))
		owner.refused(frame.CodeTooLarge, owner.entry(feed, large+large))

		owner.add(document, "a b")
		owner.refused(frame.CodeInboxFull, owner.entry(document, large))
		owner.add(document, "c")
		owner.refused(frame.CodeInboxFull, owner.entry(document, "d"))
		require.Equal(t, "a b c", member.words(document))
	})
}

func TestSnapshotsAndErasure(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		owner.add(document, "a b c d")
		e := member.all(document, logs.Anchor{})
		member.must(member.snapshot(anchorAt(e[1]), "AB"))
		require.Equal(t, "AB c d", owner.words(document))
		require.Equal(t, "c d", wordsOf(owner.all(document, anchorAt(e[1]))))
		owner.refused(frame.CodeNotFound, owner.readFrame(logs.Read{Log: document, After: anchorAt(e[0]), Credit: 1}))
		owner.refused(frame.CodeNotFound, owner.snapshot(anchorAt(e[0]), "A"))
		owner.refused(frame.CodeNotFound, owner.snapshot(logs.Anchor{}, "none"))

		// Two snapshots, one of them twice, and an append at once.
		early, late, added := owner.snapshot(anchorAt(e[2]), "ABC"), member.snapshot(anchorAt(e[3]), "ABCD"), owner.entry(document, "e")
		owner.send(early)
		owner.send(added)
		member.must(late, late)
		require.Contains(t, []frame.Code{0, frame.CodeNotFound}, owner.reply(early).Code)
		require.Zero(t, owner.reply(added).Code)
		live := member.follow(document, logs.Anchor{})
		require.Equal(t, "ABCD e", wordsOf(member.catchUp(live)))
		entries, _, err := a.server.LogTotals(t.Context())
		require.NoError(t, err)
		require.Equal(t, 4, entries, "the roster, a snapshot, its anchor and e")

		owner.add(feed, "kept")
		member.refused(frame.CodeDenied, member.logFrame(frame.TypeErase, document[:]))
		owner.must(owner.logFrame(frame.TypeErase, document[:]))
		require.Equal(t, frame.CodeNotFound, member.reply(live).Code)
		require.Empty(t, member.words(document))
		require.Equal(t, "kept", member.words(feed))
	})
}

func TestLogsExpire(t *testing.T) {
	woken := make(chan relay.Address, 10)
	logBubble(t, func(s *relay.Server) {
		s.Limits.LogTTL = time.Hour
		s.Wake = func(_ context.Context, a relay.Address) error { woken <- a; return nil }
	}, func(t *testing.T, r *rig, owner *logPeer) {
		owner.add(feed, "old")
		owner.add(document, "a")
		anchor := anchorAt(owner.all(document, logs.Anchor{})[0])
		time.Sleep(40 * time.Minute)
		owner.add(feed, "new")
		owner.must(owner.snapshot(anchor, "A"))
		time.Sleep(50 * time.Minute)
		require.Equal(t, "new", owner.words(feed), "use has renewed the roster")
		require.Empty(t, owner.words(document), "the snapshot expires with its anchor")

		live := owner.follow(document, logs.Anchor{})
		owner.catchUp(live)
		time.Sleep(3 * time.Hour)
		owner.silent(live) // which also shows that no receipt has come
		owner.stop(live)
		time.Sleep(80 * time.Minute)
		owner.refused(frame.CodeNotInRoom, owner.entry(feed, "x"))

		entries, _, err := r.server.LogTotals(t.Context())
		require.NoError(t, err)
		require.Zero(t, entries)
		require.Empty(t, woken)
		stats := r.server.Stats()
		require.Equal(t, relay.LogStats{Appended: 3, Snapshots: 1}, r.server.LogStats())
		require.Equal(t, []int64{0, 0, 0}, []int64{int64(stats.Accepted), int64(stats.Expired), stats.Held})
	})
}
