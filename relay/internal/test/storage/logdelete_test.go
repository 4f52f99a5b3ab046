package storage

import (
	"bytes"
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// replacement returns what takes the place of an entry of the feed.
func (p *logPeer) replacement(old logs.Entry, text string) logs.Entry {
	f := p.entry(feed, text)
	f.ID = anchorAt(old).ID
	return logs.Entry{Seq: old.Seq, Frame: f.Append(nil)}
}

func (p *logPeer) deleteFrame(notice *frame.Brep, replacements ...logs.Entry) *frame.Brep {
	f := p.logFrame(frame.TypeDelete, (&logs.Delete{Notice: notice.Append(nil), Replacements: replacements}).Append(nil))
	f.ID = notice.ID
	return f
}

// deletion returns a DELETE frame that replaces entries of the feed with "-".
func (p *logPeer) deletion(notice string, entries ...logs.Entry) *frame.Brep {
	var replacements []logs.Entry
	for _, e := range entries {
		replacements = append(replacements, p.replacement(e, "-"))
	}
	return p.deleteFrame(p.entry(feed, notice), replacements...)
}

func (p *logPeer) beforeFrame(seq uint64, n uint32) *frame.Brep {
	return p.readFrame(logs.Read{Log: feed, Mode: logs.Before, After: logs.Anchor{Seq: seq}, Credit: n})
}

// before returns a page of the feed, and whether it is the first.
func (p *logPeer) before(seq uint64, n uint32) (entries []logs.Entry, atStart bool) {
	p.t.Helper()
	r := p.call(p.beforeFrame(seq, n))
	require.Zero(p.t, r.Code, r.Reason)
	require.EqualValues(p.t, logs.Last, r.Flags&^logs.CaughtUp)
	require.Equal(p.t, firstRoster.ID, r.Roster)
	return r.Entries, r.Flags&logs.CaughtUp != 0
}

func flagsOf(entries []logs.Entry) (flags []byte) {
	for _, e := range entries {
		flags = append(flags, e.Frame[frame.BrepFlagsOffset])
	}
	return flags
}

func TestReadingBackwards(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		expect := func(seq uint64, n uint32, want string, wantStart bool) {
			t.Helper()
			page, atStart := member.before(seq, n)
			require.Equal(t, want, wordsOf(page))
			require.Equal(t, wantStart, atStart)
		}
		expect(0, 5, "", true)
		owner.add(feed, "a b c d e")
		all := member.all(feed, logs.Anchor{})
		expect(0, 2, "d e", false)
		expect(all[3].Seq, 2, "b c", false)
		expect(all[2].Seq, 2, "a b", true)
		expect(all[0].Seq, 2, "", true)
		expect(1<<64-1, 1<<32-1, "a b c d e", true)

		large, huge := strings.Repeat("x", 50<<10), strings.Repeat("y", 200<<10)
		owner.add(feed, large+" "+large+" "+huge+" "+large+" "+large+" "+large)
		all = member.all(feed, logs.Anchor{})
		expect(0, 50, large+" "+large, false)
		expect(all[8].Seq, 50, huge, false)
		expect(all[7].Seq, 50, "a b c d e "+large+" "+large, true)

		anchor, _ := member.before(0, 0)
		require.Len(t, anchor[0].Frame, frame.BrepHeaderSize)
		require.Equal(t, all[10].Seq, anchor[0].Seq)
		expect(all[2].Seq, 0, "b", false)

		f, _ := frame.DecodeBrep(all[2].Frame)
		find := logs.Read{Log: feed, Mode: logs.Find, After: logs.Anchor{ID: f.ID}, Sender: f.Sender}
		require.Equal(t, "c", wordsOf(member.call(member.readFrame(find)).Entries))
		for _, missing := range []logs.Read{{Log: feed, Mode: logs.Find, After: find.After}, {Log: feed, Mode: logs.Find, Sender: f.Sender}} {
			member.refused(frame.CodeNotFound, member.readFrame(missing))
		}
		require.Equal(t, all, member.all(feed, logs.Anchor{}))

		member.refused(frame.CodeMalformed, member.readFrame(logs.Read{Log: document, Mode: logs.Before, Credit: 1}))
		outcast := b.logPeer(groupOutcast)
		outcast.refused(frame.CodeNotInRoom, outcast.beforeFrame(0, 1))
	})
}

func TestDeleting(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, admin, member := a.host(), a.logPeer(groupAdmin), b.logPeer(groupMember)
		secret, flagged := member.entry(feed, strings.Repeat("secret", 10_000)), member.entry(feed, "flagged")
		flagged.Flags = logs.FlagDeletion | logs.FlagAdmin
		member.must(secret, flagged)
		owner.add(feed, "owner's")
		live := owner.follow(feed, logs.Anchor{})
		old := owner.catchUp(live)
		require.Equal(t, []byte{0, 0, 0}, flagsOf(old))

		member.refused(frame.CodeDenied, member.deletion("no", old[0], old[2]))
		deletion := member.deletion("notice", old[0])
		member.must(member.entry(feed, "before"), deletion, member.entry(feed, "after"))
		require.Equal(t, "- flagged owner's before notice after", admin.words(feed))
		var news []logs.Entry
		for len(news) < 3 {
			news = append(news, owner.catchUp(live)...)
		}
		require.Equal(t, "before notice after", wordsOf(news))

		wrongID := admin.replacement(old[1], "wrong")
		wrongID.Seq = old[2].Seq
		long := strings.Repeat("r", 8<<10)
		admin.must(admin.deleteFrame(admin.entry(feed, "admin's"),
			admin.replacement(old[0], "again"), admin.replacement(old[1], long), admin.replacement(news[1], "notice?"), wrongID))
		member.must(deletion, secret, flagged) // all three are repeats

		all := member.all(feed, logs.Anchor{})
		require.Equal(t, "- "+long+" owner's before notice after admin's", wordsOf(all))
		require.Equal(t, []byte{1, 3, 0, 0, 1, 0, 3}, flagsOf(all))
		require.Equal(t, []logs.Anchor{anchorAt(old[0]), anchorAt(old[1])}, []logs.Anchor{anchorAt(all[0]), anchorAt(all[1])})
		page, _ := owner.before(0, 50)
		require.Equal(t, all, page)

		_, size, err := a.server.Inbox.Count(t.Context(), relay.Address{Realm: relay.RealmLog, Name: string(feed[:])})
		require.NoError(t, err)
		for _, e := range all {
			size -= int64(len(e.Frame))
		}
		require.Zero(t, size)
	})
}

func TestInvalidDeletions(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		member, outcast := r.logPeer(groupMember), r.logPeer(groupOutcast)
		member.add(feed, "a")
		a := member.all(feed, logs.Anchor{})[0]
		with := func(change func(*frame.Brep)) logs.Entry {
			f, _ := frame.DecodeBrep(member.replacement(a, "-").Frame)
			change(&f)
			return logs.Entry{Seq: a.Seq, Frame: f.Append(nil)}
		}
		otherID, cut := member.deletion("n", a), member.deletion("n", a)
		otherID.ID[0]++
		cut.Payload = cut.Payload[:len(cut.Payload)-1]
		for code, frames := range map[frame.Code][]*frame.Brep{
			frame.CodeMalformed: {
				member.logFrame(frame.TypeDelete), otherID, cut, member.deletion("twice", a, a),
				member.deleteFrame(member.entry(document, "n")),
				member.deleteFrame(member.entry(logID(logs.KindFeed, 2), "n"), member.replacement(a, "-")),
				member.deleteFrame(member.entry(feed, "n"), with(func(f *frame.Brep) { f.Type = frame.TypeSnapshot })),
				member.deleteFrame(member.entry(feed, "n"), logs.Entry{Seq: a.Seq, Frame: bytes.Repeat([]byte{1}, 200)}),
			},
			frame.CodeSpoofedSender: {
				member.deleteFrame(owner.entry(feed, "n"), member.replacement(a, "-")),
				member.deleteFrame(member.entry(feed, "n"), owner.replacement(a, "-")),
			},
			frame.CodeTooLarge: {member.deleteFrame(member.entry(feed, "n"), member.replacement(a, strings.Repeat("x", 400)))},
			frame.CodeExpired:  {member.deleteFrame(member.entry(feed, "n"), with(func(f *frame.Brep) { f.Payload[35]++ }))},
		} {
			for _, f := range frames {
				member.refused(code, f)
			}
		}
		owner.refused(frame.CodeTooLarge, owner.deleteFrame(owner.entry(feed, "n"), owner.replacement(a, strings.Repeat("x", 9<<10))))
		outcast.refused(frame.CodeNotInRoom, outcast.deletion("n", a))

		notice := member.entry(feed, "b")
		member.must(notice, member.deleteFrame(notice, member.replacement(a, "-")))
		require.Equal(t, "a b", owner.words(feed), "nothing is replaced without a new notice")
	})
}

func TestFeaturesFollowTheStore(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, _ *rig) {
		owner := a.host()
		require.Empty(t, owner.whyUnavailable("logs"))
		require.Empty(t, owner.whyUnavailable("delete"))
	})
	hookedBubble(t, func(t *testing.T, _ *rig, owner *logPeer, _ *hookedStore) {
		require.Empty(t, owner.whyUnavailable("logs"))
		require.Contains(t, owner.whyUnavailable("delete"), "inbox.Rewriter")
		owner.refused(frame.CodeDenied, owner.deletion("notice"))
	})
}

func TestPolicyAppliesToDeletions(t *testing.T) {
	logBubble(t, func(s *relay.Server) {
		s.Policy.Publish = func(_ context.Context, i relay.SendInfo) error {
			if i.To.Name == string(feed[:]) {
				return &relay.Refusal{Code: relay.CodeDenied, Reason: "not this log"}
			}
			return nil
		}
	}, func(t *testing.T, r *rig, owner *logPeer) {
		f := owner.deletion("notice")
		require.Equal(t, "not this log", owner.refused(frame.CodeDenied, f).Reason)
		require.True(t, r.session(0).Session.(relay.Throttled).Costly(f.Append(nil)))
	})
}

func TestFlagsStoredByEarlierReleasesDoNotCount(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		f := owner.entry(feed, "forged")
		f.Flags = logs.FlagDeletion | logs.FlagAdmin
		e := &inbox.Entry{To: relay.Address{Realm: relay.RealmLog, Name: string(feed[:])}, ID: f.ID, Data: f.Append(nil)}
		r.server.Inbox.Put(t.Context(), e, inbox.Quota{}, func(inbox.Result) {})
		all := owner.all(feed, logs.Anchor{})
		require.Equal(t, []byte{0}, flagsOf(all))
		owner.must(owner.deletion("notice", all[0]))
		require.Equal(t, "- notice", owner.words(feed))
	})
}

func TestDeletingWhereThereIsNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		member := r.logPeerAt(groupMember, 1)
		member.number(feed, largeEntry, 1, 10)
		member.add(feed, "small")
		for name := range 255 { // uses up the share and its reserve
			member.fill(logID(logs.KindDocument, byte(name)), 1, frame.CodeQuota)
		}
		member.fill(feed, 1, frame.CodeQuota)
		all := member.all(feed, logs.Anchor{})
		deleteWith := func(noticeSize, index int) *frame.Brep {
			return member.deleteFrame(member.entry(feed, strings.Repeat("n", noticeSize)), member.replacement(all[index], "-"))
		}
		member.refused(frame.CodeQuota, member.deletion("a notice that deletes nothing"))
		member.must(deleteWith(2000, 10)) // it adds more than it frees
		member.must(deleteWith(largeEntry-1000, 1))
		member.refused(frame.CodeQuota, deleteWith(2*largeEntry, 2))
		require.Regexp(t, "^1 - 3 4 5 6 7 8 9 10 - ", member.numbers(feed), "nothing is dropped")
	})
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		member, owner := r.logPeerAt(groupMember, 1), r.logPeerAt(groupOwner, 1)
		member.fill(feed, 1, frame.CodeQuota)
		for name := range 255 {
			member.fill(logID(logs.KindDocument, byte(name)), 1, frame.CodeQuota)
		}
		deleted := 0
		for _, e := range member.all(feed, logs.Anchor{}) {
			if member.call(member.deletion("notice", e)).Code == 0 {
				deleted++
			}
		}
		require.InDelta(t, 105_000/8/entryCost, deleted, 2, "deletions may take an eighth of a share more")
		grow := func(r *roster.Roster) { r.KeyBlock = keyBlock(5000); removeMember(r) }
		owner.must(owner.rosterFrame(signRoster(groupOwner, firstRoster, grow), false))
	})
	logBubble(t, func(s *relay.Server) { s.Limits.LogEntries = 3 }, func(t *testing.T, _ *rig, owner *logPeer) {
		owner.add(feed, "a b c")
		owner.must(owner.deletion("notice", owner.all(feed, logs.Anchor{})[:2]...))
		require.Equal(t, "- c notice", owner.words(feed))
	})
}

// twoNodes returns a node of a cluster, and the owner on another.
func twoNodes(t *testing.T) (node *smallRelay, owner *logPeer) {
	db := clustertest.New()
	open := func() *rig {
		return newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster, s.Limits.Unmetered = db.Node(), true }))
	}
	return &smallRelay{rig: open()}, open().host()
}

func TestSlowReaderGetsNoDeletedEntryFromTheTail(t *testing.T) {
	for _, announced := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			node, owner := twoNodes(t)
			slow, fast := node.streamPeerAt(groupMember, 1), node.logPeer(groupAdmin)
			slowRead, fastRead := slow.follow(feed, logs.Anchor{}), fast.follow(feed, logs.Anchor{})
			slow.catchUp(slowRead)
			fast.catchUp(fastRead)
			var last logs.Entry
			for _, text := range []string{strings.Repeat("x", 400<<10), "secret"} {
				owner.add(feed, text)
				last = fast.catchUp(fastRead)[0]
				synctest.Wait()
			}
			if announced {
				fast.stop(fastRead) // so that nobody reads the notice into the tail
				synctest.Wait()
				owner.must(owner.deletion("notice", last))
			} else { // a node commits the deletion, and fails
				notice := owner.entry(feed, "notice")
				e := &inbox.Entry{To: relay.Address{Realm: relay.RealmLog, Name: string(feed[:])}, ID: notice.ID, Flags: 1, Data: notice.Append(nil)}
				with := &inbox.Entry{Seq: last.Seq, ID: anchorAt(last).ID, Flags: 1, Data: owner.replacement(last, "-").Frame}
				require.NoError(t, node.server.Inbox.(interface {
					PutAndReplace(context.Context, *inbox.Entry, inbox.Quota, []*inbox.Entry) inbox.Result
				}).PutAndReplace(t.Context(), e, inbox.Quota{}, []*inbox.Entry{with}).Err)
			}
			owner.add(feed, "next")
			synctest.Wait()
			var got []logs.Entry
			for len(got) < 4 {
				got = append(got, slow.catchUp(slowRead)...)
			}
			require.Equal(t, "- notice next", wordsOf(got[1:]))
		})
	}
}

func TestReplacementOfTheSameSizeIsNotShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, owner := twoNodes(t)
		owner.add(feed, "secret "+strings.Repeat("x", 100<<10))
		old := owner.all(feed, logs.Anchor{})
		slow, newcomer := node.streamPeerAt(groupMember, 1), node.streamPeerAt(groupAdmin, 2)
		slow.send(slow.beforeFrame(0, 2))
		synctest.Wait()
		owner.must(owner.deleteFrame(owner.entry(feed, "notice"), owner.replacement(old[0], "------")))
		page, _ := newcomer.before(old[1].Seq+1, 2)
		require.Equal(t, "------", wordsOf(page[:1]))
	})
}

func TestShortPageKeepsTheLatestEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &smallRelay{rig: newRig(t, withLogs(inbox.NewMemory(nil), func(s *relay.Server) { s.Limits.Unmetered = true }))}
		owner := r.host()
		owner.number(feed, 1000, 1, 100)
		pages := host.OfServer(r.server).Pages
		for size := 1 << 30; size > 0; {
			if hold, err := pages.TryHold(netip.Prefix{}, nil, size); err == nil {
				defer hold.Release()
			} else {
				size /= 2
			}
		}
		page, atStart := owner.before(0, 100)
		require.False(t, atStart)
		require.Less(t, len(page), 100)
		require.Equal(t, "100", strings.TrimSpace(wordsOf(page[len(page)-1:])))
	})
}
