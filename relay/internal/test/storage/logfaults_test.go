package storage

import (
	"context"
	"errors"
	"iter"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// A hookedStore lets a test interfere with a store. Its hooks are set while the relay is idle.
type hookedStore struct {
	inbox.Store
	commit  func(done func())  // instead of completing a Put
	read    func(*inbox.Entry) // before an entry is yielded
	delete  func() error       // before a Delete, which an error prevents
	queries atomic.Int64       // calls of Entries

	withoutPrevious bool // like most stores of embedders
}

func (s *hookedStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.Store.Put(ctx, e, q, func(r inbox.Result) {
		if s.withoutPrevious {
			r.Previous = 0
		}
		if s.commit == nil {
			done(r)
		} else {
			s.commit(func() { done(r) })
		}
	})
}

func (s *hookedStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	s.queries.Add(1)
	return func(yield func(*inbox.Entry, error) bool) {
		for e, err := range s.Store.Entries(ctx, to, from) {
			if e != nil && s.read != nil {
				s.read(e)
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

func (s *hookedStore) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	if s.delete != nil {
		if err := s.delete(); err != nil {
			return 0, err
		}
	}
	return s.Store.Delete(ctx, to, seqs...)
}

func hookedBubble(t *testing.T, f func(t *testing.T, r *rig, owner *logPeer, store *hookedStore)) {
	synctest.Test(t, func(t *testing.T) {
		store := &hookedStore{Store: inbox.NewMemory(nil)}
		r := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.Unmetered = true }))
		owner := r.host()
		synctest.Wait()
		f(t, r, owner, store)
	})
}

func TestAppendsArePipelinedAndConfirmedWhenDurable(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		const sent = 600
		commits := make(chan func(), sent)
		store.commit = func(done func()) { commits <- done }
		var frames []*frame.Brep
		for range sent {
			frames = append(frames, owner.entry(feed, "x"))
		}
		require.NoError(t, owner.Send(t.Context(), frames...))
		synctest.Wait()
		require.InDelta(t, 500, len(commits), 12, "many wait for one commit, but not all")
		require.Zero(t, r.server.LogStats().Appended)
		for _, f := range frames {
			(<-commits)()
			in := owner.next()
			require.Equal(t, f.ID, in.ID)
		}
	})
}

func TestSimultaneousLargeAppendsWaitForTheStore(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		const writers = 12
		store, commits := &hookedStore{Store: inbox.NewMemory(nil)}, make(chan func(), writers)
		r := newRig(t, withLogs(store, func(s *relay.Server) {
			s.Limits.Unmetered = true
			s.Policy.Publish = func(context.Context, relay.SendInfo) error { time.Sleep(time.Second); return nil }
		}))
		r.host()
		store.commit = func(done func()) { commits <- done }
		for range writers {
			c, err := brepclient.Connect(t.Context(), r.dial(), &brepclient.ClientOptions{Identity: groupMember, Secondary: true})
			require.NoError(t, err)
			p := newLogPeer(&peer{Client: c, t: t, id: groupMember})
			require.NoError(t, p.Send(t.Context(), p.entry(feed, strings.Repeat("x", 4_000_000))))
		}
		time.Sleep(2 * time.Second)
		waiting := len(commits)
		for range writers {
			(<-commits)()
		}
		require.Equal(t, 9, waiting, "32 MiB and one more")
	})
}

func TestLiveReadersShareOneReadOfTheStore(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		store.withoutPrevious = true
		owner.add(feed, "a")
		reads := make(map[*logPeer]*frame.Brep)
		for range 20 {
			c, err := brepclient.Connect(t.Context(), r.dial(), &brepclient.ClientOptions{Identity: groupMember, Secondary: true})
			require.NoError(t, err)
			p := newLogPeer(&peer{Client: c, t: t, id: groupMember})
			reads[p] = p.follow(feed, logs.Anchor{})
			p.catchUp(reads[p])
		}
		store.queries.Store(0)
		for _, word := range []string{"b", "c"} {
			owner.add(feed, word)
			for p, read := range reads {
				require.Equal(t, word, wordsOf(p.catchUp(read)))
			}
		}
		require.EqualValues(t, 4, store.queries.Load(), "for each entry, one page and one check of its anchor")
	})
}

func TestErasingAMissingLogWritesNothing(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		var writes atomic.Int64
		store.commit = func(done func()) { writes.Add(1); done() }
		store.delete = func() error { writes.Add(1); return nil }
		store.queries.Store(0)
		rooms := func() (n int) {
			for _, err := range r.server.State.Range(t.Context(), "brep-log-room-v1", "") {
				require.NoError(t, err)
				n++
			}
			return n
		}
		before := rooms()
		owner.must(owner.logFrame(frame.TypeErase, document[:]))
		synctest.Wait()
		require.Zero(t, writes.Load())
		require.Equal(t, before, rooms())
		require.EqualValues(t, 2, store.queries.Load(), "one for the snapshot and one for the entries")
	})
}

func TestSlowReaderHoldsLittleMemory(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		const entries = 2000
		owner.add(feed, strings.Repeat(strings.Repeat("x", 4000)+" ", entries))
		member := r.logPeer(groupMember)
		var taken atomic.Int64
		store.read = func(*inbox.Entry) { taken.Add(1) }
		read := member.follow(feed, logs.Anchor{})
		synctest.Wait()
		require.Less(t, r.session(1).port.Waiting(), 400<<10)
		require.Less(t, taken.Load(), int64(entries/2))

		owner.data(groupMember, "a letter is not kept out")
		owner.add(feed, "more")
		var pages, got, letters int
		for got <= entries {
			if in := member.next(); in.ID != read.ID {
				letters++
			} else {
				page, err := logs.DecodeReply(in.Payload)
				require.NoError(t, err)
				pages, got = pages+1, got+len(page.Entries)
			}
		}
		require.Equal(t, 1, letters)
		require.Less(t, pages, entries/25)
	})
}

func TestPagesPassUnacknowledgedLetters(t *testing.T) {
	logBubble(t, func(s *relay.Server) { s.Limits.WindowMessages = 1 }, func(t *testing.T, r *rig, owner *logPeer) {
		c, err := brepclient.Connect(t.Context(), r.dial(), &brepclient.ClientOptions{Identity: groupMember, ManualAck: true})
		require.NoError(t, err)
		member := newLogPeer(&peer{Client: c, t: t, id: groupMember})
		key := groupMember.Public()
		for range 4 {
			owner.send(owner.logFrame(frame.TypeData, key[:], make([]byte, 200<<10)))
		}
		owner.add(feed, "entry")
		member.text()
		require.Equal(t, "entry", member.words(feed))
	})
}

func TestEntriesDeletedDuringAReadAreNoticed(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		// The next read loses the oldest entries while it is in the middle of its page.
		race := func(log logs.ID) (first logs.Anchor) {
			store.read = nil
			owner.add(log, strings.Repeat("x ", 200))
			entries := owner.all(log, logs.Anchor{})
			synctest.Wait()
			store.read = func(e *inbox.Entry) {
				if e.Seq == entries[10].Seq {
					for _, old := range entries[:150] {
						_, _ = store.Store.Delete(t.Context(), e.To, old.Seq)
					}
				}
			}
			return anchorAt(entries[0])
		}
		owner.refused(frame.CodeNotFound, owner.readFrame(logs.Read{Log: feed, After: race(feed), Credit: 1 << 20}))

		other := logID(logs.KindFeed, 2)
		race(other)
		read := owner.follow(other, logs.Anchor{})
		require.Len(t, owner.reply(read).Entries, 1)
		require.Equal(t, frame.CodeNotFound, owner.reply(read).Code)
	})
}

func TestCrashDuringASnapshot(t *testing.T) {
	for deletions := range 2 { // that succeed: of the previous snapshot, then of the entries
		hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
			owner.add(document, "a b c d")
			e := owner.all(document, logs.Anchor{})
			owner.must(owner.snapshot(anchorAt(e[0]), "A"))
			left := deletions
			store.delete = func() error {
				if left--; left < 0 {
					return errors.New("crashed")
				}
				return nil
			}
			owner.refused(frame.CodeInternal, owner.snapshot(anchorAt(e[2]), "ABC"))
			require.NoError(t, r.server.Close())

			r = newRig(t, withLogs(store.Store, nil))
			member := r.logPeer(groupMember)
			require.Equal(t, "ABC d", member.words(document))
			require.Equal(t, "b c d", wordsOf(member.all(document, anchorAt(e[0]))))
			member.refused(frame.CodeNotFound, member.snapshot(anchorAt(e[1]), "AB"))
			member.must(member.snapshot(anchorAt(e[3]), "ABCD"))
			entries, _, err := r.server.LogTotals(t.Context())
			require.NoError(t, err)
			require.Equal(t, 3, entries, "what the crash has left is gone")
		})
	}
}

func TestRestoredAndImportedLogs(t *testing.T) {
	open := func(dir string) *disk.DB {
		db, err := disk.Open(dir, &disk.Options{Logger: quiet})
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	db, backupDir := open(t.TempDir()), filepath.Join(t.TempDir(), "backup")
	owner := newRig(t, withLogs(db.Inbox(), nil)).host()
	owner.data(groupOutcast, "a letter")
	owner.add(document, "a b c")
	e := owner.all(document, logs.Anchor{})
	owner.must(owner.snapshot(anchorAt(e[1]), "AB"))
	require.NoError(t, db.Backup(t.Context(), backupDir))
	owner.add(document, "lost")
	lost := anchorAt(owner.all(document, anchorAt(e[2]))[0])
	backup := open(backupDir)

	// The snapshot's anchor has another seq after the import of a673ede. Readers drop the entry that they get again.
	imported := func(t *testing.T, r *rig) {
		member := r.logPeer(groupMember)
		require.Equal(t, "AB b c", member.words(document))
		e := member.all(document, anchorAt(e[1]))
		require.Equal(t, "b c", wordsOf(e))
		member.must(member.snapshot(anchorAt(e[0]), "AB2"))
		require.Equal(t, "AB2 c", member.words(document))
	}
	t.Run("import", func(t *testing.T) {
		store := inbox.NewMemory(nil)
		require.NoError(t, backup.Export(t.Context(), func(e *inbox.Entry, _ bool) (err error) {
			store.Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { err = r.Err })
			return err
		}, func(string, inbox.Item) error { return nil }))
		imported(t, newRig(t, withLogs(store, nil)))
	})
	t.Run("postgres", func(t *testing.T) {
		testenv.Long(t)
		pg, err := postgres.Open(t.Context(), pgtest.Shared(t).URL(), &postgres.Options{Schema: pgtest.Schema(), Logger: quiet})
		require.NoError(t, err)
		t.Cleanup(func() { _ = pg.Close() })
		_, _, err = pg.Import(t.Context(), backup)
		require.NoError(t, err)
		member := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = pg })).logPeer(groupMember)
		require.Equal(t, "AB c", member.words(document))
		require.Equal(t, e[2:], member.all(document, anchorAt(e[1])), "the entries keep their numbers")
	})
	t.Run("restore", func(t *testing.T) {
		r := newRig(t, withLogs(backup.Inbox(), nil))
		member := r.logPeer(groupMember)
		member.add(document, "new")
		member.refused(frame.CodeNotFound, member.readFrame(logs.Read{Log: document, After: lost, Credit: 1}))
		require.Equal(t, "AB c new", member.words(document))
		require.EqualValues(t, 1, r.server.Stats().Found, "only the letter is a message")
	})
	t.Run("emptied", func(t *testing.T) {
		member := newRig(t, withLogs(inbox.NewMemory(nil), nil)).logPeer(groupMember)
		member.refused(frame.CodeNotInRoom, member.entry(document, "x"))
		member.must(member.rosterFrame(firstRoster, true))
		member.refused(frame.CodeNotFound, member.readFrame(logs.Read{Log: document, After: lost, Credit: 1}))
	})
}

// A laggingCluster is a node that gets no events while its gate is taken.
type laggingCluster struct {
	cluster.Cluster
	gate chan struct{}
}

type laggingMember struct {
	cluster.Member
	gate chan struct{}
}

func (c laggingCluster) Join(ctx context.Context) (cluster.Member, error) {
	m, err := c.Cluster.Join(ctx)
	return laggingMember{m, c.gate}, err
}

func (m laggingMember) Receive() (cluster.Event, error) {
	e, err := m.Member.Receive()
	m.gate <- struct{}{}
	<-m.gate
	return e, err
}

func TestRemovalAppliesOnANodeThatHasNotHeardOfIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, gate := clustertest.New(), make(chan struct{}, 1)
		a := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db.Node() }))
		b := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = laggingCluster{db.Node(), gate} }))
		owner, member, admin := a.host(), b.logPeer(groupMember), b.logPeer(groupAdmin)
		member.add(feed, "before")
		synctest.Wait()
		gate <- struct{}{}
		defer func() { <-gate }()

		second := signRoster(groupOwner, firstRoster, removeMember)
		owner.must(owner.rosterFrame(second, false))
		member.refused(frame.CodeNotInRoom, member.entry(feed, "after"))

		// A reader that is in the middle of the log learns of a roster with the first entry that needs it.
		owner.add(feed, strings.Repeat(strings.Repeat("x", 100<<10)+" ", 30))
		read := admin.follow(feed, logs.Anchor{})
		synctest.Wait()
		third := signRoster(groupOwner, second, removeMember)
		owner.must(owner.rosterFrame(third, false), owner.entry(feed, "last"))
		r := admin.reply(read)
		for r.Flags&logs.CaughtUp == 0 {
			r = admin.reply(read)
		}
		require.True(t, strings.HasSuffix(wordsOf(r.Entries), "last"))
		require.Equal(t, third.ID, r.Roster)
	})
}

func TestLostClusterRefusesNoAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := clustertest.New().Node()
		owner := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = node })).host()
		node.Pause()
		owner.send(owner.entry(feed, "unconfirmed"))
		synctest.Wait()
		node.Disconnect()
		node.Resume()
		for f, err := owner.Receive(); err == nil; f, err = owner.Receive() {
			require.NotEqual(t, frame.TypeLogReply, f.Type, "the client must send it again, but got %q", f.Payload)
		}
	})
}

func TestFailedRemovalOnAFullDiskKeepsTheRoster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, full := vfs.NewMem(), new(atomic.Bool)
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log") {
				return syscall.ENOSPC
			}
			return nil
		}))
		db, err := disk.Open("data", &disk.Options{FS: fs, Reserve: 8 << 20})
		require.NoError(t, err)
		defer db.Close()
		r := newRig(t, withLogs(db.Inbox(), nil))
		defer r.server.Close()
		owner := r.host()

		mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30})
		time.Sleep(time.Second)
		full.Store(true)
		removal := signRoster(groupOwner, firstRoster, removeMember)
		reply := owner.call(owner.rosterFrame(removal, false))
		full.Store(false)
		require.Equal(t, frame.CodeStorageFull, reply.Code)
		time.Sleep(time.Second)
		n, _, err := db.Inbox().Count(t.Context(), inbox.Address{Realm: relay.RealmLog, Name: string(rosterLog[:])})
		require.NoError(t, err)
		require.Equal(t, 1, n)

		owner.must(owner.rosterFrame(removal, false))
	})
}
