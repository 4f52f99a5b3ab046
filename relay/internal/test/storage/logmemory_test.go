package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

const (
	postBytes = 4_000_000
	slowRate  = 500 << 10 // bytes per second
)

// A smallRelay has the default limits for a memory limit. Its store returns copies, as one on a disk does.
// The owner's group has the members crowdMember(0) to crowdMember(199).
type smallRelay struct {
	*rig
	owner  *logPeer
	store  *hookedStore
	roster *roster.Roster
}

func crowdMember(i int) *crypto.Identity {
	if i += 20; i >= relaySeed {
		i++
	}
	return testenv.NumberedIdentity(byte(i))
}

func addCrowd(r *roster.Roster) {
	for i := range 200 {
		r.Members = append(r.Members, roster.Member{Key: crowdMember(i).Public(), Since: 1})
	}
}

func withMemory(t *testing.T, limit int64, set func(*relay.Server), f func(*testing.T, *smallRelay)) {
	synctest.Test(t, func(t *testing.T) {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
		store := &hookedStore{Store: inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 1 << 30})}
		store.read = func(e *inbox.Entry) { e.Data = bytes.Clone(e.Data) }
		r := &smallRelay{rig: newRig(t, withLogs(store, set)), store: store, roster: signRoster(groupOwner, nil, addCrowd)}
		r.owner = r.logPeer(groupOwner)
		r.owner.must(r.owner.rosterFrame(r.roster, false))
		f(t, r)
	})
}

// post appends a large entry, and returns the checksum of its frame.
func (r *smallRelay) post(log logs.ID) uint32 {
	return r.put(r.owner.entry(log, strings.Repeat("x", postBytes)))
}

func (r *smallRelay) put(f *frame.Brep) uint32 {
	r.owner.must(f)
	return crc32.ChecksumIEEE(f.Append(nil))
}

// queued returns the bytes that wait for all connections.
func (r *smallRelay) queued() (n int) {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		n += s.port.Waiting()
	}
	return n
}

func liveHeap() int {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// A streamPeer is connected through the TCP transport, over a pipe without a buffer.
type streamPeer struct {
	*logPeer
	raw net.Conn
}

type remoteConn struct {
	net.Conn
	remote net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.remote }

// A connListener accepts the same connection every time.
type connListener struct {
	net.Listener
	conn net.Conn
}

func (l connListener) Accept() (net.Conn, error) { return l.conn, nil }

// streamPeerAt logs in from 192.0.2.host.
func (r *smallRelay) streamPeerAt(id *crypto.Identity, host byte) streamPeer {
	framed := func(raw net.Conn) transport.Conn {
		c, err := tcp.NewListener(connListener{conn: raw}, brepconn.Framing{}, nil).Accept()
		require.NoError(r.t, err)
		return c
	}
	near, far := net.Pipe()
	r.server.Speak(r.rig).HandleConn(framed(remoteConn{far, &net.TCPAddr{IP: net.IPv4(192, 0, 2, host)}}))
	c, err := brepclient.Connect(r.t.Context(), framed(near), &brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	return streamPeer{newLogPeer(&peer{Client: c, t: r.t, id: id}), near}
}

// Read implements io.Reader at slowRate.
func (p streamPeer) Read(b []byte) (int, error) {
	n, err := p.raw.Read(b)
	time.Sleep(time.Duration(n) * time.Second / slowRate)
	return n, err
}

// download reads slowly, without keeping anything, until a read has been sent large entries with the given
// checksums. It may be called from any goroutine.
func (p streamPeer) download(read *frame.Brep, want ...uint32) {
	for header := make([]byte, frame.BrepHeaderSize); len(want) > 0; {
		if _, err := io.ReadFull(p, header); !assert.NoError(p.t, err) {
			return
		}
		payload := &io.LimitedReader{R: p, N: int64(binary.BigEndian.Uint32(header[frame.BrepIDOffset-4:]))}
		_, _ = io.CopyN(io.Discard, payload, logs.ReplyOverhead-frame.BrepHeaderSize)
		sum := crc32.NewIEEE()
		if n, _ := io.Copy(sum, payload); n > 100_000 {
			assert.Equal(p.t, read.ID, [16]byte(header[frame.BrepIDOffset:]))
			assert.Equal(p.t, want[0], sum.Sum32())
			want = want[1:]
		}
	}
}

func TestReadersShareLargeEntries(t *testing.T) {
	testenv.Long(t)
	crowd := 40
	if testenv.Quick() {
		crowd = 16 // a copy for each would still exceed the budget of the two sources
	}
	for _, name := range []string{"live", "catching up"} {
		t.Run(name, func(t *testing.T) {
			withMemory(t, 512<<20, nil, func(t *testing.T, r *smallRelay) {
				var sums []uint32
				postTwo := func() { sums = []uint32{r.post(feed), r.post(feed)} }
				before := liveHeap()
				if name != "live" {
					postTwo()
				}
				reads := make(map[streamPeer]*frame.Brep)
				for i := range crowd {
					p := r.streamPeerAt(crowdMember(i), byte(i%2))
					if reads[p] = p.follow(feed, logs.Anchor{}); name == "live" {
						p.catchUp(reads[p])
					}
				}
				if name == "live" {
					postTwo()
				}
				require.Less(t, liveHeap()-before, 48<<20)
				start := time.Now()
				var readers sync.WaitGroup
				for p, read := range reads {
					readers.Go(func() { p.download(read, sums...) })
				}
				readers.Wait()
				require.Less(t, time.Since(start), 2*postBytes*time.Second/slowRate+time.Second, "nobody has waited for another")
			})
		})
	}
}

func TestPagesWaitForTheBudget(t *testing.T) {
	testenv.Long(t)
	// Each case stores something large for reader i, and returns the READ for it and its checksum.
	for name, store := range map[string]func(r *smallRelay, i int) (logs.Read, uint32){
		"entries": func(r *smallRelay, i int) (logs.Read, uint32) {
			log := logID(logs.KindFeed, byte(10+i))
			return logs.Read{Log: log, Credit: 1}, r.put(r.owner.entry(log, strings.Repeat("x", 1_000_000)))
		},
		"snapshots": func(r *smallRelay, i int) (logs.Read, uint32) {
			h := logs.Header{Log: logID(logs.KindDocument, byte(10+i)), Epoch: 1}
			r.owner.add(h.Log, "anchor")
			h.Anchor = anchorAt(r.owner.all(h.Log, logs.Anchor{})[0])
			return logs.Read{Log: h.Log, Credit: 1}, r.put(r.owner.logFrame(frame.TypeSnapshot, h.Append(nil, frame.TypeSnapshot), make([]byte, 1_000_000)))
		},
		"rosters": func(r *smallRelay, i int) (logs.Read, uint32) {
			signed := signRoster(groupOwner, nil, func(o *roster.Roster) {
				o.Admins, o.KeyBlock = roster.SignAdmins(groupOwner, crypto.GroupID{2, byte(i)}, 1, nil), make([]byte, 1_000_000)
				o.Members = []roster.Member{{Key: crowdMember(i).Public(), Since: 1}, {Key: groupMember.Public(), Since: 1}}
			})
			storeUnannounced(r.t, r.store, signed) // only an earlier release accepts so large a block
			stored := frame.Brep{Type: frame.TypeRoster, Payload: slices.Concat([]byte{0}, signed.Encoded, signed.KeyBlock)}
			return logs.Read{Log: signed.Address().Roster()}, crc32.ChecksumIEEE(stored.Append(nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMemory(t, 128<<20, nil, func(t *testing.T, r *smallRelay) {
				const transit = 16 << 20
				var readers sync.WaitGroup
				var downloads []func()
				var wanted logs.Read
				for i := range 24 {
					q, sum := store(r, i)
					p := r.streamPeerAt(crowdMember(i), byte(i))
					read := p.readFrame(q)
					p.send(read)
					downloads, wanted = append(downloads, func() { p.download(read, sum) }), q
				}
				require.LessOrEqual(t, r.queued(), transit/2)

				// Other traffic does not wait, not even on a connection that has a read waiting.
				start, member := time.Now(), r.logPeerAt(groupMember, 100)
				large := member.readFrame(wanted)
				member.send(large)
				r.owner.add(feed, strings.Repeat(strings.Repeat("x", 1000)+" ", 200))
				require.Len(t, member.all(feed, logs.Anchor{}), 200)
				r.owner.data(groupMember, strings.Repeat("x", 3_000_000))
				require.Len(t, member.text(), 3_000_000)
				require.Empty(t, member.replies[large.ID])
				require.Less(t, time.Since(start), time.Second)

				for _, download := range downloads {
					readers.Go(download)
				}
				require.Len(t, member.reply(large).Entries, 1)
				readers.Wait()
			})
		})
	}
}

func TestLoadsWaitForTheBudget(t *testing.T) {
	withMemory(t, 512<<20, nil, func(t *testing.T, r *smallRelay) {
		r.owner.add(feed, "a")
		synctest.Wait()
		var loading atomic.Int64
		proceed := make(chan struct{})
		r.store.read = func(*inbox.Entry) { loading.Add(1); <-proceed }
		reads := make(map[*logPeer]*frame.Brep)
		for i := range 30 {
			p := r.logPeerAt(crowdMember(i), byte(i))
			reads[p] = p.follow(feed, logs.Anchor{})
		}
		synctest.Wait()
		assert.EqualValues(t, 4, loading.Load(), "as many of the largest entries as fit into a quarter of 64 MiB")
		close(proceed)
		for p, read := range reads {
			require.Equal(t, "a", wordsOf(p.catchUp(read)))
		}
	})
}

func TestReadersThatNeverReadDoNotStarveOthers(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		sources int
		delay   time.Duration
	}{
		"one source":   {1, 0},
		"many sources": {12, 12 * time.Second}, // until the first of them are closed
	} {
		t.Run(name, func(t *testing.T) {
			withMemory(t, 512<<20, nil, func(t *testing.T, r *smallRelay) {
				sum := r.post(feed)
				for i := range 12 {
					r.post(logID(logs.KindFeed, byte(10+i)))
				}
				var stalled []streamPeer
				for i := range 12 {
					stalled = append(stalled, r.streamPeerAt(crowdMember(i), byte(i%c.sources)))
					stalled[i].follow(logID(logs.KindFeed, byte(10+i)), logs.Anchor{})
				}
				require.LessOrEqual(t, r.queued(), min(c.sources, 2)*16<<20)
				start, honest := time.Now(), r.streamPeerAt(groupMember, 100)
				honest.download(honest.follow(feed, logs.Anchor{}), sum)
				require.Less(t, time.Since(start), c.delay+postBytes*time.Second/slowRate+time.Second)

				for _, p := range stalled {
					require.NoError(t, p.raw.Close())
				}
				time.Sleep(5 * time.Second)
				for i := range 4 {
					r.streamPeerAt(crowdMember(50+i), 0).follow(logID(logs.KindFeed, byte(10+i)), logs.Anchor{})
				}
				require.Greater(t, r.queued(), 4*postBytes, "all memory has been returned")
			})
		})
	}
}

// followMany has a peer follow up to n empty logs that nobody else does. It returns how many it follows, and
// the last refusal.
func followMany(p *logPeer, n int) (followed int, refusal logs.Reply) {
	key := p.id.Public()
	for i := range n {
		log := feed
		copy(log[18:], binary.BigEndian.AppendUint32(key[:8], uint32(i)))
		read := p.follow(log, logs.Anchor{})
		reply := p.reply(read)
		if delete(p.replies, read.ID); reply.Code != 0 {
			return i, reply
		}
	}
	return n, logs.Reply{}
}

// followUntilRefused is followMany with further connections from one address, from crowdMember(first) on.
func (r *smallRelay) followUntilRefused(first int, host byte) (total int, refusal logs.Reply) {
	for i := first; refusal.Code == 0 && i < first+20; i++ {
		var n int
		n, refusal = followMany(r.logPeerAt(crowdMember(i), host), 1000)
		total += n
	}
	return total, refusal
}

func TestReadsAreBoundedByMemory(t *testing.T) {
	testenv.Long(t)
	withMemory(t, 128<<20, nil, func(t *testing.T, r *smallRelay) {
		before := liveHeap()
		n, refusal := r.followUntilRefused(0, 1)
		require.Equal(t, frame.CodeQuota, refusal.Code)
		require.Contains(t, refusal.Reason, "your network address")
		require.InDelta(t, 8192, n, 50, "half of a sixteenth of the memory")
		require.Less(t, (liveHeap()-before)/n, 768, "bytes for each read, with the connections")

		for host := byte(2); n > 0; host++ {
			require.Less(t, host, byte(40))
			n, refusal = r.followUntilRefused(20+3*int(host), host)
			require.True(t, n > 0 || host > 4, "the first sources leave room for others")
		}
		require.Contains(t, refusal.Reason, "the relay has no memory")
		require.Less(t, r.server.LogStats().Reads, 16384)
		fetch := func() *frame.Brep { return r.owner.readFrame(logs.Read{Log: rosterLog}) }
		r.owner.must(fetch(), fetch(), fetch(), r.owner.rosterFrame(signRoster(groupOwner, r.roster, removeMember), false))
		time.Sleep(2 * time.Minute) // the removed members do not read their refusals, and are disconnected
		require.Zero(t, r.server.LogStats().Reads)
		n, _ = followMany(r.logPeerAt(groupAdmin, 1), 1000)
		require.Equal(t, 1000, n, "ended reads return their memory")
	})
}

func TestOrdinaryReadsFit(t *testing.T) {
	testenv.Long(t)
	t.Run("office", func(t *testing.T) {
		withMemory(t, 512<<20, nil, func(t *testing.T, r *smallRelay) {
			for i := range 200 {
				_, refusal := followMany(r.logPeerAt(crowdMember(i), 1), 60)
				require.Zero(t, refusal.Code, refusal.Reason)
			}
		})
	})
	t.Run("sources are not limited", func(t *testing.T) {
		withMemory(t, 128<<20, func(s *relay.Server) { s.Limits.Unmetered = true }, func(t *testing.T, r *smallRelay) {
			n, refusal := r.followUntilRefused(0, 1)
			require.InDelta(t, 16384, n, 50)
			require.Contains(t, refusal.Reason, "the relay has no memory")
		})
	})
}

func TestRostersInMemoryAreBounded(t *testing.T) {
	testenv.Long(t)
	withMemory(t, 64<<20, nil, func(t *testing.T, r *smallRelay) {
		const groups = 320
		var small, large []*roster.Roster
		for i := range groups {
			small = append(small, signRoster(groupOwner, nil, func(o *roster.Roster) {
				o.Admins = roster.SignAdmins(groupOwner, crypto.GroupID{2, byte(i), byte(i >> 8)}, 1, nil)
			}))
			large = append(large, signRoster(groupOwner, small[i], func(o *roster.Roster) { o.Members = r.roster.Members }))
		}
		member := r.logPeerAt(groupMember, 1)
		for _, o := range small {
			r.owner.must(r.owner.rosterFrame(o, false))
			log := o.Address().Roster()
			log[16] = byte(logs.KindFeed)
			member.catchUp(member.follow(log, logs.Anchor{}))
		}
		for _, o := range large {
			r.owner.must(r.owner.rosterFrame(o, false))
		}
		synctest.Wait()
		require.Less(t, r.server.LogStats().Reads, groups, "reads pay for rosters that grow")
		require.NoError(t, member.Close())

		before := liveHeap()
		for i, o := range large {
			if i%64 == 0 {
				member = r.logPeer(crowdMember(i / 64))
			}
			member.must(member.readFrame(logs.Read{Log: o.Address().Roster(), Mode: logs.Check}))
		}
		require.Less(t, liveHeap()-before, 1<<20, "connections keep no rosters")
		runtime.KeepAlive(large)
		runtime.KeepAlive(small)
	})
}
