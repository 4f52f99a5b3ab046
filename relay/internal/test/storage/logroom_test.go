package storage

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// In a memory store of sharedStoreBytes, the share of a source is a little more than ten large entries, and
// the floor a little more than one small one.
const (
	sharedStoreBytes = 32 * 105_000
	entryCost        = 640 + 64 + frame.BrepHeaderSize + 36
	largeEntry       = 10_000 - entryCost
	smallEntry       = 1_000 - entryCost
)

// fill appends entries of a size until one is refused with code, and returns how many were stored.
func (p *logPeer) fill(log logs.ID, size int, code frame.Code) int {
	p.t.Helper()
	for n := range 2000 {
		if r := p.call(p.entry(log, strings.Repeat("x", size))); r.Code != 0 {
			require.Equal(p.t, code, r.Code, r.Reason)
			return n
		}
	}
	p.t.Fatal("no entry was refused")
	return 0
}

// number appends entries of a size that begin with the numbers from first to last.
func (p *logPeer) number(log logs.ID, size, first, last int) {
	p.t.Helper()
	var frames []*frame.Brep
	for n := first; n <= last; n++ {
		frames = append(frames, p.entry(log, fmt.Sprintf("%-*d", size, n)))
	}
	p.must(frames...)
}

func (p *logPeer) numbers(log logs.ID) string {
	p.t.Helper()
	return strings.Join(strings.Fields(p.words(log)), " ")
}

// sharedRig returns a relay with the hosted group, on a memory store of sharedStoreBytes.
func sharedRig(t *testing.T, set func(*relay.Server)) *rig {
	r := newRig(t, withLogs(inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: sharedStoreBytes}), set))
	require.NoError(t, r.host().Close())
	return r
}

// fewEntries is a store for 100 entries.
type fewEntries struct{ *inbox.Memory }

func (fewEntries) Capacity() (int, int64, int) { return 100, 1 << 30, 0 }

func TestLogsLeaveHalfOfTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, withLogs(fewEntries{inbox.NewMemory(nil)}, nil))
		require.Equal(t, 42, r.host().fill(document, 1, frame.CodeStorageFull), "seven eighths of half, less the roster")
	})
	synctest.Test(t, func(t *testing.T) {
		store := inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 4 << 20})
		r := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.LogTTL = time.Hour }))
		owner := r.host()
		owner.add(document, "a "+strings.Repeat("b", 5000)+" c d")
		e := owner.all(document, logs.Anchor{})
		time.Sleep(31 * time.Minute) // so that a snapshot is due
		owner = r.logPeer(groupOwner)
		for _, size := range []int{100 << 10, 4 << 10, 1} {
			owner.fill(logID(logs.KindDocument, 2), size, frame.CodeStorageFull)
		}
		used, _ := store.Fill(0)
		require.InDelta(t, 7.0/16, used, 0.001)
		for name := range 255 { // small logs can take the rest
			if owner.fill(logID(logs.KindDocument, byte(name+1)), 50, frame.CodeStorageFull) == 0 && name > 1 {
				break
			}
		}
		used, _ = store.Fill(0)
		require.InDelta(t, 0.499, used, 0.001)

		grow := func(r *roster.Roster) { r.KeyBlock = keyBlock(2000) }
		owner.refused(frame.CodeStorageFull, owner.rosterFrame(signRoster(groupOwner, firstRoster, grow), false))
		second := signRoster(groupOwner, firstRoster, func(r *roster.Roster) { grow(r); removeMember(r) })
		owner.must(owner.rosterFrame(second, false))

		owner.refused(frame.CodeStorageFull, owner.entry(document, "unasked"))
		require.NotZero(t, owner.reply(owner.follow(document, anchorAt(e[3]))).Flags&logs.SnapshotWanted)
		owner.add(document, "anchor")
		owner.refused(frame.CodeStorageFull, owner.entry(document, "another"))
		owner.refused(frame.CodeStorageFull, owner.snapshot(anchorAt(e[1]), strings.Repeat("x", 1000)))
		owner.must(owner.snapshot(anchorAt(e[2]), strings.Repeat("x", 1000)))

		// Letters can use the rest, and even then a member can be removed.
		for _, size := range []int{400 << 10, 40 << 10, 4 << 10, 400, 1} {
			for range 11 {
				owner.data(groupOutcast, strings.Repeat("x", size))
			}
		}
		time.Sleep(time.Second)
		used, _ = store.Fill(0)
		require.Greater(t, used, 0.999)
		admin := r.logPeer(groupAdmin)
		admin.must(admin.rosterFrame(signRoster(groupAdmin, second, nil), false))
	})
}

func TestOneSourceGetsASixteenth(t *testing.T) {
	other := logID(logs.KindDocument, 2)
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		owner, member, admin := r.logPeerAt(groupOwner, 1), r.logPeerAt(groupMember, 1), r.logPeerAt(groupAdmin, 2)
		require.Equal(t, 10, member.fill(other, largeEntry, frame.CodeQuota))
		require.Zero(t, owner.fill(document, largeEntry, frame.CodeQuota), "another key does not help")
		require.Equal(t, 10, admin.fill(other, largeEntry, frame.CodeQuota))
		owner.must(owner.rosterFrame(signRoster(groupOwner, firstRoster, removeMember), false))

		owner.must(owner.logFrame(frame.TypeErase, other[:]))
		require.Equal(t, 10, owner.fill(document, largeEntry, frame.CodeQuota))
		require.Equal(t, 10, admin.fill(document, largeEntry, frame.CodeQuota))

		owner.must(owner.snapshot(anchorAt(owner.all(document, logs.Anchor{})[19]), "short"))
		require.Equal(t, 9, owner.fill(document, largeEntry, frame.CodeQuota), "a snapshot returns room at once")
	})
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, func(s *relay.Server) { s.Limits.LogEntries, s.Limits.LogTTL = 3, 10*time.Minute })
		member := r.logPeerAt(groupMember, 1)
		member.number(feed, largeEntry, 1, 200)
		require.Equal(t, 3, member.fill(document, largeEntry, frame.CodeInboxFull))
		require.Equal(t, 2, member.fill(other, largeEntry, frame.CodeQuota), "what a feed has dropped does not count")
		time.Sleep(11*time.Minute + time.Second)
		require.Equal(t, 1, r.logPeerAt(groupMember, 1).fill(other, 10*largeEntry, frame.CodeQuota), "nor does what has expired")
	})
	for _, trusting := range []func(*relay.Server){
		func(s *relay.Server) { s.Limits.Unmetered = true },
		func(s *relay.Server) {
			s.Authenticate = func(context.Context, relay.Credentials) (relay.Permit, error) { return relay.Permit{}, nil }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			member := sharedRig(t, trusting).logPeerAt(groupMember, 1)
			member.number(feed, largeEntry, 1, 3)
			require.Equal(t, 143, member.fill(document, largeEntry, frame.CodeStorageFull))
			require.Zero(t, member.fill(feed, largeEntry, frame.CodeStorageFull))
			require.Equal(t, "1 2 3", member.numbers(feed), "a feed keeps its entries when the room for all logs is full")
		})
	}
}

func TestDocumentAtAFullShareWantsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		writer, reader := r.logPeerAt(groupMember, 1), r.logPeerAt(groupAdmin, 2)
		writer.add(document, "first")
		read := reader.follow(document, logs.Anchor{})
		require.Zero(t, reader.reply(read).Flags&logs.SnapshotWanted)
		writer.fill(document, largeEntry, frame.CodeQuota)
		start := time.Now()
		for reader.reply(read).Flags&logs.SnapshotWanted == 0 {
		}
		require.Zero(t, time.Since(start), "not only when it is half expired")
		writer.refused(frame.CodeQuota, writer.entry(document, strings.Repeat("x", largeEntry)))
		synctest.Wait()
		reader.call(reader.logFrame(frame.TypeRead))
		for _, later := range reader.replies[read.ID] { // the last entries may have followed the request
			require.Zero(t, later.Flags&logs.SnapshotWanted, "it is asked only once a minute")
		}
	})
}

func TestFeedAtAFullShareDropsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		member := r.logPeerAt(groupMember, 1)
		member.number(feed, largeEntry, 1, 9)
		last := member.entry(feed, fmt.Sprintf("%-*d", largeEntry, 10))
		member.must(last)
		require.Zero(t, member.fill(feed, largeEntry, frame.CodeQuota))
		member.must(last) // a repeat is confirmed
		require.Equal(t, "1 2 3 4 5 6 7 8 9 10", member.numbers(feed))

		r.logPeerAt(groupAdmin, 2).number(feed, largeEntry, 11, 12)
		require.Len(t, member.all(feed, logs.Anchor{}), 12, "a member at another address makes it grow")
	})
}

func TestSmallLogsGrowFromTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		owner := r.logPeerAt(groupOwner, 1)
		last := owner.entry(document, "last")
		owner.must(last)
		owner.fill(document, largeEntry, frame.CodeQuota)
		owner.fill(document, 1, frame.CodeQuota)
		owner.must(last) // a repeat is confirmed, although nothing fits

		newGroup := signRoster(groupOwner, nil, func(r *roster.Roster) {
			r.Admins = roster.SignAdmins(groupOwner, [16]byte{2}, 1, nil)
		})
		owner.must(owner.rosterFrame(newGroup, false))
		chat := newGroup.Address().Roster()
		chat[16] = byte(logs.KindFeed)
		require.Equal(t, 1, owner.fill(chat, smallEntry, frame.CodeQuota), "it stays at the floor")

		feeds := 0
		for owner.call(owner.entry(logID(logs.KindFeed, byte(feeds)), strings.Repeat("x", smallEntry))).Code == 0 {
			feeds++
		}
		require.InDelta(t, 105_000/4/1_000-3, feeds, 1, "the reserve is a quarter of the share")
	})
}

func TestLogsRationTheLastEighthOfTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := sharedRig(t, nil)
		member := r.logPeerAt(groupMember, 1)
		member.number(feed, largeEntry, 1, 2)
		letter := &inbox.Entry{To: relay.KeyAddress(groupOutcast.Public()), Data: make([]byte, sharedStoreBytes/8*7)}
		r.server.Inbox.Put(t.Context(), letter, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
		require.Equal(t, 1, member.fill(feed, largeEntry, frame.CodeStorageFull))
		require.Len(t, member.all(feed, logs.Anchor{}), 3)
		require.Zero(t, member.fill(document, largeEntry, frame.CodeStorageFull))
		require.Equal(t, 1, r.logPeerAt(groupAdmin, 2).fill(document, largeEntry, frame.CodeStorageFull))
	})
}

func TestErasingASourceSparesTheLogsOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, withLogs(inbox.NewMemory(nil), nil))
		owner, member := r.logPeerAt(groupOwner, 1), r.logPeerAt(groupMember, 2)
		owner.must(owner.rosterFrame(firstRoster, false))
		owner.number(document, largeEntry, 1, 3)
		owner.number(feed, largeEntry, 1, 1)
		member.number(feed, largeEntry, 2, 4)
		operator := admin.New(admin.Config{Server: r.server, Identity: r.Identity})
		deleted, err := operator.EraseLog(t.Context(), "source:192.0.2.1")
		require.NoError(t, err)
		require.Equal(t, 3, deleted)
		require.Equal(t, "1 2 3 4", member.numbers(feed), "the roster has stayed too")
	})
}

// requireOneShare lets one address fill documents through each of the relays that start returns.
func requireOneShare(t *testing.T, relays int, start func() *rig) {
	var stored []int
	for i := range relays {
		r := start()
		owner := r.logPeerAt(groupOwner, 1)
		owner.must(owner.rosterFrame(firstRoster, false))
		stored = append(stored, owner.fill(logID(logs.KindDocument, byte(i)), largeEntry, frame.CodeQuota))
		require.Positive(t, r.logPeerAt(groupMember, byte(2+i)).fill(logID(logs.KindDocument, 255), largeEntry, frame.CodeQuota))

		records := 0
		for item, err := range r.server.State.Range(t.Context(), "brep-log-room-v1", "") {
			require.NoError(t, err)
			require.NotContains(t, item.Key+string(item.Value), "192.0.2")
			require.NotContains(t, item.Key+string(item.Value), "\xc0\x00\x02")
			records++
		}
		require.Positive(t, records)
	}
	require.InDelta(t, 10, stored[0], 1)
	require.Equal(t, make([]int, relays-1), stored[1:])
}

func TestSharesOutlastRestarts(t *testing.T) {
	testenv.Medium(t)
	dir := t.TempDir()
	var r *rig
	var db *disk.DB
	requireOneShare(t, 4, func() *rig {
		if r != nil {
			require.NoError(t, db.Close()) // first, so that the server can save nothing
			_ = r.server.Close()
		}
		opened, err := disk.Open(dir, &disk.Options{MaxBytes: sharedStoreBytes})
		require.NoError(t, err)
		t.Cleanup(func() { _ = opened.Close() })
		db, r = opened, newRig(t, withLogs(opened.Inbox(), func(s *relay.Server) { s.State = opened.State() }))
		return r
	})
}

// smallCluster is a cluster whose store has sharedStoreBytes.
type smallCluster struct{ cluster.Cluster }

type smallStore struct {
	inbox.Store
	meter
}

type meter interface {
	RealmTotals(context.Context, inbox.Realm) (int, int64, error)
}

func (c smallCluster) Inbox() inbox.Store {
	return smallStore{c.Cluster.Inbox(), c.Cluster.Inbox().(meter)}
}

func (smallStore) Capacity() (int, int64, int) { return 1 << 30, sharedStoreBytes, 640 }

func TestSharesAreTheSameOnAllNodes(t *testing.T) {
	run := func(t *testing.T, join func() cluster.Cluster) {
		node := func() *rig { return newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = join() })) }
		early := node()
		early.host() // so it has read the records before any other node writes one
		started := 0
		requireOneShare(t, 3, func() *rig {
			if started++; started == 2 {
				return early
			}
			return node()
		})
	}
	t.Run("memory", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			run(t, func() cluster.Cluster { return smallCluster{db.Node()} })
		})
	})
	t.Run("postgres", func(t *testing.T) {
		testenv.Long(t)
		url, schema := pgtest.Shared(t).URL(), pgtest.Schema()
		run(t, func() cluster.Cluster {
			db, err := postgres.Open(t.Context(), url, &postgres.Options{Schema: schema, MaxBytes: sharedStoreBytes, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })
			return db
		})
	})
}

func TestASmallerSnapshotReturnsItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer := sharedRig(t, nil).logPeerAt(groupMember, 1)
		anchor := writer.startDocument()
		writer.must(writer.snapshot(anchor, strings.Repeat("x", 8*largeEntry)))
		writer.must(writer.snapshot(anchor, "x"))
		require.GreaterOrEqual(t, writer.fill(document, largeEntry, frame.CodeQuota), 9)
	})
}
