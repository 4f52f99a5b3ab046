package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// followTimes starts n reads of the feed, and returns when they have caught up.
func (p *logPeer) followTimes(n int) (reads []*frame.Brep) {
	for range n {
		read := p.follow(feed, logs.Anchor{})
		p.catchUp(read)
		reads = append(reads, read)
	}
	synctest.Wait()
	return reads
}

func TestLiveReadersGetEntriesWithoutAReadOfTheStore(t *testing.T) {
	for _, readers := range []int{3, 100} { // the appender serves few, and the refresher many
		hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
			owner.add(feed, "a")
			member := r.logPeer(groupMember)
			reads := member.followTimes(readers)
			store.queries.Store(0)
			for _, word := range []string{"b", "c"} {
				owner.add(feed, word)
				for _, read := range reads {
					require.Equal(t, word, wordsOf(member.catchUp(read)))
				}
			}
			require.Zero(t, store.queries.Load())
		})
	}
}

func TestLiveReadersGetEntriesThatNobodyHasAnnounced(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, store *hookedStore) {
		owner.add(feed, "a")
		member := r.logPeer(groupMember)
		read := member.followTimes(1)[0]
		f := owner.entry(feed, "unannounced")
		e := &inbox.Entry{To: relay.Address{Realm: relay.RealmLog, Name: string(feed[:])}, ID: f.ID, Data: f.Append(nil)}
		store.Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
		owner.add(feed, "b")
		require.Equal(t, "unannounced b", wordsOf(member.catchUp(read)))
	})
}

func TestLiveReaderThatStopsReadingHoldsLittleMemory(t *testing.T) {
	withMemory(t, 512<<20, func(s *relay.Server) { s.Limits.Unmetered = true }, func(t *testing.T, r *smallRelay) {
		const entries = 300
		r.owner.add(feed, "first")
		stalled := r.streamPeerAt(groupMember, 1)
		read := stalled.followTimes(1)[0]
		for range entries {
			r.owner.add(feed, strings.Repeat("x", 4000))
		}
		require.Less(t, r.queued(), 40<<10)
		for got := 0; got < entries; {
			got += len(stalled.catchUp(read))
		}
	})
}

func TestDeliveredEntriesAreNotKept(t *testing.T) {
	withMemory(t, 512<<20, func(s *relay.Server) { s.Limits.Unmetered = true }, func(t *testing.T, r *smallRelay) {
		const feeds, size = 200, 15_000
		member := r.logPeer(groupMember)
		var reads []*frame.Brep
		for n := range byte(feeds) {
			read := member.follow(logID(logs.KindFeed, n), logs.Anchor{})
			member.catchUp(read)
			reads = append(reads, read)
		}
		before := liveHeap()
		for _, read := range reads {
			r.owner.add(logID(logs.KindFeed, read.Payload[17]), strings.Repeat("x", size))
			require.Len(t, member.catchUp(read), 1)
			synctest.Wait()
		}
		require.Less(t, liveHeap()-before, feeds*size*3/2, "only the store has a copy")
	})
}

func TestSlowReadersShareTheLoadsOfABurstOfLargeEntries(t *testing.T) {
	withMemory(t, 512<<20, func(s *relay.Server) { s.Limits.Unmetered = true }, func(t *testing.T, r *smallRelay) {
		const readers, posts = 10, 4
		var peers []streamPeer
		var reads []*frame.Brep
		for i := range readers {
			peers = append(peers, r.streamPeerAt(crowdMember(i), byte(1+i)))
			reads = append(reads, peers[i].followTimes(1)[0])
		}
		r.store.queries.Store(0)
		var sums []uint32
		for range posts {
			sums = append(sums, r.put(r.owner.entry(feed, strings.Repeat("x", 600_000))))
			synctest.Wait()
		}
		var downloads sync.WaitGroup
		for i, p := range peers {
			downloads.Go(func() { p.download(reads[i], sums...) })
		}
		downloads.Wait()
		require.LessOrEqual(t, r.store.queries.Load(), int64(2*posts), "for each entry, one page and one check of its anchor")
	})
}

// A decliningPager leaves every page to Entries, as the disk store does with one that has a damaged entry.
type decliningPager struct{ inbox.Store }

func (decliningPager) Page(context.Context, inbox.Address, uint64, int) (*inbox.Entry, []*inbox.Entry, bool, error) {
	return nil, nil, false, errors.ErrUnsupported
}

func TestPageThatTheStoreDeclinesIsScanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner := newRig(t, withLogs(decliningPager{inbox.NewMemory(nil)}, nil)).host()
		owner.add(feed, "a b")
		require.Equal(t, "a b", owner.words(feed))
	})
}

// A delayedStore takes its time for each call of Entries.
type delayedStore struct {
	inbox.Store
	delay atomic.Int64 // a time.Duration
}

func (s *delayedStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	select {
	case <-time.After(time.Duration(s.delay.Load())):
	case <-ctx.Done():
	}
	return s.Store.Entries(ctx, to, from)
}

func TestRoutineChecksOfOtherLogsDoNotDelayAnEntry(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		store := &delayedStore{Store: inbox.NewMemory(nil)}
		start := time.Now()
		r := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.Unmetered = true }))
		owner, member := r.host(), r.logPeer(groupMember)
		owner.add(feed, "a")
		read := member.followTimes(1)[0]
		for n := range 1000 {
			log := logID(logs.KindFeed, byte(n))
			log[18] = byte(1 + n>>8)
			owner.add(log, "a")
			member.catchUp(member.follow(log, logs.Anchor{}))
		}
		const delay = 100 * time.Millisecond
		store.delay.Store(int64(delay))
		for range 3 { // the connections need some traffic
			time.Sleep(19 * time.Second)
			owner.silent(read)
			member.silent(read)
		}
		time.Sleep(time.Minute + delay/2 - time.Since(start)) // the checks have begun
		start = time.Now()
		owner.add(feed, strings.Repeat("x", 20_000)) // which has to be read from the store
		require.Len(t, member.catchUp(read), 1)
		require.Less(t, time.Since(start), 8*delay, "it needs a few queries of its own")
	})
}

func TestStuckStoreDoesNotOutlastTheReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &delayedStore{Store: inbox.NewMemory(nil)}
		r := newRig(t, withLogs(store, nil))
		owner := r.host()
		owner.followTimes(1)
		store.delay.Store(int64(time.Hour))
		owner.add(feed, "a")
		synctest.Wait()
		start := time.Now()
		require.NoError(t, r.server.Close())
		require.Less(t, time.Since(start), time.Minute)
	})
}

// A simulatedReader follows the feed with little credit, and reads only now and then.
type simulatedReader struct {
	*logPeer
	read *frame.Brep
	got  []logs.Entry
}

// take reads one reply, and starts another read if that was the last.
func (r *simulatedReader) take(credit uint32) {
	if r.read == nil {
		q := logs.Read{Log: feed, Credit: credit}
		if len(r.got) > 0 {
			q.After = anchorAt(r.got[len(r.got)-1])
		}
		r.read = r.readFrame(q)
		r.send(r.read)
	}
	defer time.AfterFunc(time.Minute, func() { _ = r.Close() }).Stop() // a lost entry must fail the test
	reply := r.reply(r.read)
	require.Zero(r.t, reply.Code, reply.Reason)
	r.got = append(r.got, reply.Entries...)
	if reply.Flags&logs.Last != 0 {
		r.read = nil
	}
}

// Entries reach a reader in several ways: at once or in a turn, and from the appender, the tail or the store. Whichever
// way each takes, a reader must get all of them once and in order.
func TestEveryPathKeepsTheOrder(t *testing.T) {
	testenv.Medium(t)
	rnd := testenv.Rand(t)
	for _, reads := range []int{4, 40} {
		withMemory(t, 512<<20, func(s *relay.Server) { s.Limits.Unmetered = true }, func(t *testing.T, r *smallRelay) {
			var readers []*simulatedReader
			for i := range reads {
				readers = append(readers, &simulatedReader{logPeer: r.streamPeerAt(crowdMember(i), byte(1+i%4)).logPeer})
			}
			var mu sync.Mutex
			var commits []func() // the store completes them in order, but in batches of any size
			r.store.commit = func(done func()) {
				mu.Lock()
				defer mu.Unlock()
				commits = append(commits, done)
			}
			commit := func(n int) {
				mu.Lock()
				defer mu.Unlock()
				for ; n > 0 && len(commits) > 0; n-- {
					commits[0]()
					commits = commits[1:]
				}
			}
			credit := func() uint32 { return []uint32{1, 5000, 1 << 30, 1 << 30}[rnd.IntN(4)] }
			var words []string
			for range 100 {
				var frames []*frame.Brep
				for range 1 + rnd.IntN(3) {
					size := []int{1, 1, 1, 1, 1, 9000, 9000, 20_000}[rnd.IntN(8)]
					words = append(words, fmt.Sprint(len(words), strings.Repeat("x", size)))
					frames = append(frames, r.owner.entry(feed, words[len(words)-1]))
				}
				require.NoError(t, r.owner.Send(t.Context(), frames...))
				for range frames {
					synctest.Wait()
					commit(1 + rnd.IntN(3))
				}
				for i, reader := range readers {
					for len(reader.got) < len(words) && (i%2 == 0 || rnd.IntN(3) == 0) {
						reader.take(credit())
					}
				}
				for _, f := range frames {
					require.Zero(t, r.owner.reply(f).Code)
				}
			}
			for _, reader := range readers {
				for len(reader.got) < len(words) {
					reader.take(credit())
				}
				require.True(t, wordsOf(reader.got) == strings.Join(words, " "), "a reader has got other entries")
			}
		})
	}
}
