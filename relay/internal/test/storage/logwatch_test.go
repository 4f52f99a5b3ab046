package storage

import (
	"crypto/sha256"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

func (p *logPeer) watch(after logs.Anchor) *frame.Brep {
	f := p.readFrame(logs.Read{Log: document, Mode: logs.Watch, After: after, Credit: 1 << 30})
	p.send(f)
	return f
}

// told requires that the next reply to a read names a snapshot.
func (p *logPeer) told(read *frame.Brep, id [16]byte) {
	p.t.Helper()
	require.Equal(p.t, logs.Reply{Flags: logs.SnapshotChanged, Roster: firstRoster.ID, Snapshot: id}, p.reply(read))
}

// untold returns the words of a read until it has caught up, and requires that no reply names a snapshot.
func (p *logPeer) untold(read *frame.Brep) string {
	p.t.Helper()
	var entries []logs.Entry
	for {
		r := p.reply(read)
		require.Zero(p.t, r.Code, r.Reason)
		require.Zero(p.t, r.Flags&logs.SnapshotChanged)
		if entries = append(entries, r.Entries...); r.Flags&logs.CaughtUp != 0 {
			return wordsOf(entries)
		}
	}
}

// replaceSnapshot stores a snapshot, and returns its id.
func (p *logPeer) replaceSnapshot(anchor logs.Anchor, text string) [16]byte {
	p.t.Helper()
	f := p.snapshot(anchor, text)
	f.ID = [16]byte{1} // a change must be reported even if the author repeats this
	p.must(f)
	sum := sha256.Sum256(f.Append(nil))
	return [16]byte(sum[:])
}

// startDocument appends the entry "a", and returns its anchor.
func (p *logPeer) startDocument() logs.Anchor {
	p.t.Helper()
	p.add(document, "a")
	return anchorAt(p.all(document, logs.Anchor{})[0])
}

// countSnapshotLoads counts the snapshots that the store yields from now on.
func (s *hookedStore) countSnapshotLoads() *atomic.Int64 {
	synctest.Wait()
	var n atomic.Int64
	s.read = func(e *inbox.Entry) {
		if isSnapshot(e) {
			n.Add(1)
		}
	}
	return &n
}

func isSnapshot(e *inbox.Entry) bool { return logs.ID([]byte(e.To.Name)) == document.Snapshot() }

func TestWatchersAreToldOfSnapshots(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		first := owner.startDocument()
		idle, plain := member.watch(logs.Anchor{}), member.follow(document, logs.Anchor{})
		require.Equal(t, "a", member.untold(idle))
		require.Equal(t, "a", member.untold(plain))
		member.told(idle, owner.replaceSnapshot(first, "A")) // trims nothing
		id := owner.replaceSnapshot(first, "A2")
		member.told(idle, id)

		owner.add(document, "b")
		require.Equal(t, "b", member.untold(idle))
		require.Equal(t, "b", member.untold(plain))
		require.Equal(t, "A2 b", member.untold(member.watch(logs.Anchor{})))

		resumed := member.readFrame(logs.Read{Log: document, Mode: logs.Watch, After: first, Credit: 1})
		member.send(resumed)
		member.told(resumed, id)
		require.Equal(t, "b", member.untold(resumed), "the report has used no credit")
	})
}

func TestWatchersAreToldThatTheSnapshotIsGone(t *testing.T) {
	logBubble(t, func(s *relay.Server) { s.Limits.LogTTL = time.Hour }, func(t *testing.T, r *rig, owner *logPeer) {
		first := owner.startDocument()
		owner.replaceSnapshot(first, "A")
		time.Sleep(20 * time.Minute)
		owner.add(document, "b")
		read := owner.watch(logs.Anchor{})
		last := anchorAt(owner.catchUp(read)[1])
		time.Sleep(45*time.Minute + time.Second) // not at the moment of a periodic check
		id := owner.replaceSnapshot(last, "AB")
		for _, want := range [][16]byte{{}, id} { // the first has expired
			reply := owner.reply(read)
			for reply.Flags&logs.SnapshotWanted != 0 {
				reply = owner.reply(read)
			}
			require.Equal(t, logs.Reply{Flags: logs.SnapshotChanged, Roster: firstRoster.ID, Snapshot: want}, reply)
		}

		synctest.Wait()
		owner.must(owner.logFrame(frame.TypeErase, document[:]))
		owner.told(read, [16]byte{})
		require.Equal(t, frame.CodeNotFound, owner.reply(read).Code)
	})
}

func TestWatchersShareOneLoadOfTheSnapshot(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		first := owner.startDocument()
		member := r.logPeer(groupMember)
		var reads []*frame.Brep
		for range 10 {
			reads = append(reads, owner.watch(first), member.watch(first))
		}
		each := func(f func(*logPeer, *frame.Brep)) {
			for i, read := range reads {
				f([]*logPeer{owner, member}[i%2], read)
			}
			synctest.Wait()
		}
		each(func(p *logPeer, read *frame.Brep) { require.Empty(t, p.untold(read)) })
		loads := store.countSnapshotLoads()
		id := owner.replaceSnapshot(first, "A")
		each(func(p *logPeer, read *frame.Brep) { p.told(read, id) })
		require.EqualValues(t, 2, loads.Swap(0), "one for the watchers, and one to delete its predecessors")

		store.queries.Store(0)
		owner.add(document, "b")
		each(func(p *logPeer, read *frame.Brep) { require.Equal(t, "b", p.untold(read)) })
		require.Zero(t, store.queries.Load())

		time.Sleep(3 * time.Minute)
		each((*logPeer).silent)
		require.Zero(t, loads.Load(), "the periodic check does not load an unchanged snapshot")

		each((*logPeer).stop)
		require.Equal(t, "A b", member.untold(member.watch(logs.Anchor{})))
		require.EqualValues(t, 1, loads.Load(), "a read from the start")
	})
}

func TestSnapshotThatChangesDuringItsLoadIsCheckedAgain(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		first := owner.startDocument()
		id := owner.replaceSnapshot(first, "A")
		synctest.Wait()
		loading, proceed := make(chan *inbox.Entry), make(chan struct{})
		store.read = func(e *inbox.Entry) {
			if isSnapshot(e) {
				loading <- e
				<-proceed
			}
		}
		read := owner.watch(first)
		e := <-loading
		_, err := r.server.Erase(t.Context(), e.To, e.Seq)
		close(proceed)
		require.NoError(t, err)
		owner.told(read, id)
		owner.told(read, [16]byte{})
	})
}

func TestNewWatcherOnANodeThatHasNotHeardOfTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, gate := clustertest.New(), make(chan struct{}, 1)
		a := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db.Node() }))
		b := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = laggingCluster{db.Node(), gate} }))
		owner, member := a.host(), b.logPeer(groupMember)
		first := owner.startDocument()
		owner.replaceSnapshot(first, "A")
		require.Equal(t, "A", member.untold(member.watch(logs.Anchor{})))
		synctest.Wait()
		gate <- struct{}{}
		defer func() { <-gate }()

		id := owner.replaceSnapshot(first, "A2")
		member.told(member.watch(first), id)
		owner.replaceSnapshot(first, "A3")
		require.Equal(t, "A3", member.untold(member.watch(logs.Anchor{})))
	})
}

func TestLoadsOfSnapshotIDsWaitForTheBudget(t *testing.T) {
	withMemory(t, 512<<20, nil, func(t *testing.T, r *smallRelay) {
		first := r.owner.startDocument()
		id := r.owner.replaceSnapshot(first, strings.Repeat("x", 1<<20))
		r.owner.add(feed, "a")
		synctest.Wait()
		var loads atomic.Int64
		proceed := make(chan struct{})
		r.store.read = func(e *inbox.Entry) {
			if isSnapshot(e) {
				loads.Add(1)
			}
			<-proceed
		}
		for i := range 4 { // as many loads as fit
			r.logPeerAt(crowdMember(i), byte(i)).follow(feed, logs.Anchor{})
		}
		synctest.Wait()
		read := r.owner.watch(first)
		synctest.Wait()
		assert.Zero(t, loads.Load())
		close(proceed)
		require.Equal(t, id, r.owner.reply(read).Snapshot)
	})
}
