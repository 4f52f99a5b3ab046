package storage

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestLogsCanBeOff(t *testing.T) {
	for _, c := range []struct{ logs, store, want bool }{{true, true, true}, {false, true, false}, {true, false, false}} {
		bubble(t, func(r *rig) {
			if r.Logs = c.logs; c.store {
				r.server.Inbox = inbox.NewMemory(nil)
			}
		}, func(t *testing.T, r *rig) {
			p := r.logPeer(groupOwner)
			p.send(p.rosterFrame(firstRoster, false))
			p.send(p.frame(frame.TypeRequest, []byte(`{"t":"capabilities","req":1}`)))
			in := p.next()
			if require.Equal(t, c.want, in.Type == frame.TypeLogReply); c.want {
				in = p.next()
			}
			require.Equal(t, frame.TypeResponse, in.Type)
			require.Equal(t, c.want, p.whyUnavailable("logs") == "")
		})
	}
}

func TestBadLogFramesAreRefused(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		successor := func(change func(*roster.Roster)) *frame.Brep {
			return owner.rosterFrame(signRoster(groupOwner, firstRoster, change), false)
		}
		with := func(f *frame.Brep, change func(*frame.Brep)) *frame.Brep { change(f); return f }
		largest := r.Limits().MessageBytes - logs.ReplyOverhead - len(owner.entry(feed, "").Append(nil))
		var unknown logs.ID
		unknown[16] = byte(logs.KindFeed)
		for code, frames := range map[frame.Code][]*frame.Brep{
			frame.CodeMalformed: {
				owner.logFrame(frame.TypeAppend), owner.logFrame(frame.TypeSnapshot), owner.logFrame(frame.TypeRoster),
				owner.logFrame(frame.TypeRead), owner.logFrame(frame.TypeErase), owner.logFrame(frame.TypeErase, rosterLog[:]),
				owner.entry(rosterLog, "x"), owner.entry(document.Snapshot(), "x"), owner.readFrame(logs.Read{Log: document.Snapshot()}),
				owner.readFrame(logs.Read{Log: feed, Mode: logs.Watch}), owner.readFrame(logs.Read{Log: rosterLog, Mode: logs.Watch}),
				owner.readFrame(logs.Read{Log: document, Mode: logs.Watch + 1}),
				with(owner.entry(feed, "x"), func(f *frame.Brep) { f.ID = [16]byte{} }),
				with(owner.snapshot(logs.Anchor{}, "x"), func(f *frame.Brep) { copy(f.Payload, feed[:]) }),
				with(successor(nil), func(f *frame.Brep) { f.Payload[0] = 2 }),
				with(successor(nil), func(f *frame.Brep) { f.Payload = f.Payload[:len(f.Payload)-len(firstRoster.KeyBlock)] }),
				successor(func(r *roster.Roster) { r.Epoch = uint32(time.Now().Add(26 * time.Hour).Unix()) }),
			},
			frame.CodeBadSignature: {with(successor(nil), func(f *frame.Brep) { f.Payload[len(f.Payload)-10]++ })},
			frame.CodeDenied:       {successor(func(r *roster.Roster) { r.Relay = groupOutcast.Public() })},
			frame.CodeNotInRoom:    {owner.entry(unknown, "x"), owner.readFrame(logs.Read{Log: unknown.Group().Roster()})},
			frame.CodeTooLarge: {
				owner.entry(feed, strings.Repeat("x", largest+1)),
				successor(func(r *roster.Roster) { r.KeyBlock = make([]byte, 1<<20) }),
			},
		} {
			for _, f := range frames {
				owner.refused(code, f)
			}
		}
		spoofed := with(owner.entry(feed, "x"), func(f *frame.Brep) { f.Sender = groupMember.Public() })
		owner.put(transport.Binary, spoofed.Append(nil))
		require.Equal(t, frame.CodeSpoofedSender, owner.reply(spoofed).Code)
		outcast := r.logPeer(groupOutcast)
		outcast.refused(frame.CodeNotInRoom, outcast.rosterFrame(signRoster(groupOwner, firstRoster, nil), false))

		live := owner.follow(feed, logs.Anchor{})
		owner.catchUp(live)
		owner.add(feed, strings.Repeat("x", largest))
		require.Len(t, wordsOf(owner.catchUp(live)), largest)
	})
}

func TestReadsAreBounded(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		start := time.Now()
		var reads []*frame.Brep
		for range 1024 {
			reads = append(reads, owner.follow(document, logs.Anchor{}))
			owner.catchUp(reads[len(reads)-1])
		}
		require.Greater(t, time.Since(start), time.Second, "the publication rate applies")
		owner.refused(frame.CodeQuota, owner.readFrame(logs.Read{Log: feed, Credit: 1}))
		owner.refused(frame.CodeMalformed, reads[1]) // which ends the read with that id
		owner.stop(reads[0])
		owner.add(document, "a")
		require.Equal(t, "a", wordsOf(owner.catchUp(reads[2])))
		owner.silent(reads[0])
		owner.silent(reads[1])
		require.Equal(t, 1022, r.server.LogStats().Reads)
		require.NoError(t, owner.Close())
		synctest.Wait()
		require.Zero(t, r.server.LogStats().Reads)
	})
}

func TestSnapshotRequests(t *testing.T) {
	// asked returns how many of the reads have been asked since the last call.
	asked := func(p *logPeer, reads ...*frame.Brep) (n int) {
		synctest.Wait()
		p.call(p.logFrame(frame.TypeRead))
		for _, read := range reads {
			for _, r := range p.replies[read.ID] {
				n += int(r.Flags&logs.SnapshotWanted) / logs.SnapshotWanted
			}
			delete(p.replies, read.ID)
		}
		return n
	}
	for name, c := range map[string]struct {
		limits  relay.Limits
		makeDue func(*logPeer)
	}{
		"entries": {relay.Limits{LogEntries: 6}, func(p *logPeer) { p.add(document, "c") }},
		"bytes":   {relay.Limits{LogBytes: 2000}, func(p *logPeer) { p.add(document, strings.Repeat("c", 700)) }},
		"age":     {relay.Limits{LogTTL: time.Hour}, func(p *logPeer) { time.Sleep(30*time.Minute + time.Second); p.add(document, "c") }},
	} {
		t.Run(name, func(t *testing.T) {
			logBubble(t, func(s *relay.Server) { s.Limits = c.limits }, func(t *testing.T, r *rig, owner *logPeer) {
				owner.add(feed, "a b c d e f "+strings.Repeat("g", 1000))
				reads := []*frame.Brep{owner.follow(document, logs.Anchor{}), owner.follow(document, logs.Anchor{}), owner.follow(feed, logs.Anchor{})}
				owner.add(document, "a b")
				require.Zero(t, asked(owner, reads...))
				c.makeDue(owner)
				require.Equal(t, 1, asked(owner, reads...))
				owner.add(document, "d")
				require.Zero(t, asked(owner, reads...))
				time.Sleep(2*time.Minute + time.Second)
				require.Contains(t, []int{1, 2}, asked(owner, reads...))

				owner.must(owner.snapshot(anchorAt(owner.all(document, logs.Anchor{})[3]), "ABCD"))
				time.Sleep(5 * time.Minute)
				require.Zero(t, asked(owner, reads...))
			})
		})
	}
}

// A slowCounter returns each count a second late.
type slowCounter struct{ inbox.Store }

func (s slowCounter) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	defer time.Sleep(time.Second)
	return s.Store.Count(ctx, to)
}

// A snapshot wakes the readers before the entries that it covers are deleted.
func TestSnapshotIsNotRequestedAgainBecauseOfTheEntriesThatItCovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &hookedStore{Store: slowCounter{inbox.NewMemory(nil)}}
		store.delete = func() error { time.Sleep(time.Millisecond); return nil }
		owner := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.LogEntries = 6 })).host()
		owner.add(document, "a b c")
		read := owner.follow(document, logs.Anchor{})
		request := owner.reply(read)
		require.NotZero(t, request.Flags&logs.SnapshotWanted)
		time.Sleep(5 * time.Second)

		owner.must(owner.snapshot(anchorAt(request.Entries[2]), "ABC"))
		time.Sleep(5 * time.Second)
		owner.silent(read)
	})
}

type sourcedConn struct {
	transport.Conn
	remote net.Addr
}

func (c sourcedConn) RemoteAddr() net.Addr { return c.remote }

// logPeerAt logs in over a pipe that claims to come from 192.0.2.host.
func (r *rig) logPeerAt(id *crypto.Identity, host byte) *logPeer {
	near, far := pipe.New()
	r.server.Speak(r).HandleConn(sourcedConn{far, &net.TCPAddr{IP: net.IPv4(192, 0, 2, host)}})
	c, err := brepclient.Connect(r.t.Context(), near, &brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	return newLogPeer(&peer{Client: c, t: r.t, id: id})
}

func TestPolicyAppliesToLogs(t *testing.T) {
	denied := &relay.Refusal{Code: relay.CodeDenied, Reason: "not this log"}
	address := relay.Address{Realm: relay.RealmLog, Name: string(document[:])}
	logBubble(t, func(s *relay.Server) {
		s.Policy.Publish = func(_ context.Context, i relay.SendInfo) error {
			if i.To == address && i.From == relay.KeyAddress(groupOwner.Public()) || i.Size > 1000 {
				return denied
			}
			return nil
		}
		s.Policy.Join = func(_ context.Context, i relay.JoinInfo) error {
			if i.Group == address {
				return denied
			}
			return nil
		}
	}, func(t *testing.T, r *rig, owner *logPeer) {
		for _, f := range []*frame.Brep{
			owner.entry(document, "x"), owner.snapshot(logs.Anchor{}, "x"), owner.logFrame(frame.TypeErase, document[:]),
			owner.readFrame(logs.Read{Log: document}),
			owner.rosterFrame(signRoster(groupOwner, firstRoster, func(r *roster.Roster) { r.KeyBlock = keyBlock(1000) }), false),
		} {
			require.Equal(t, denied.Reason, owner.refused(frame.CodeDenied, f).Reason)
		}
		owner.add(feed, "allowed")
		require.Equal(t, "allowed", owner.words(feed))
	})
}

func TestTokensAndBansApplyToLogs(t *testing.T) {
	var permit atomic.Pointer[relay.Permit]
	permit.Store(new(relay.Permit))
	logBubble(t, func(s *relay.Server) {
		s.Authenticate = func(context.Context, relay.Credentials) (relay.Permit, error) { return *permit.Load(), nil }
	}, func(t *testing.T, r *rig, owner *logPeer) {
		topics := new(relay.TopicPermissions)
		for _, c := range []struct {
			permit relay.Permit
			want   []string
		}{
			{relay.Permit{}, []string{"check", "read", "write"}},
			{relay.Permit{Topics: topics}, nil},
			{relay.Permit{Groups: new(relay.GroupPermissions)}, nil},
			{relay.Permit{Logs: new(relay.LogPermissions)}, nil},
			{relay.Permit{Topics: topics, Logs: &relay.LogPermissions{Read: true}}, []string{"check", "read"}},
			{relay.Permit{Topics: topics, Logs: &relay.LogPermissions{Write: true}}, []string{"check", "write"}},
		} {
			permit.Store(&c.permit)
			p := r.logPeer(groupMember)
			p.must(p.readFrame(logs.Read{Log: rosterLog}))
			for use, frames := range map[string][]*frame.Brep{
				"check": {p.readFrame(logs.Read{Log: feed, Mode: logs.Check})},
				"read":  {p.readFrame(logs.Read{Log: feed})},
				"write": {p.entry(feed, "x"), p.rosterFrame(firstRoster, false)},
			} {
				for _, f := range frames {
					if slices.Contains(c.want, use) {
						p.must(f)
					} else {
						p.refused(frame.CodeDenied, f)
					}
				}
			}
		}

		permit.Store(new(relay.Permit))
		member, banned := r.logPeer(groupMember), r.logPeer(groupAdmin)
		banned.catchUp(banned.follow(feed, logs.Anchor{}))
		live := member.follow(feed, logs.Anchor{})
		member.catchUp(live)
		_, err := admin.New(admin.Config{Server: r.server}).Ban(t.Context(), admin.Target{Address: relay.KeyAddress(groupAdmin.Public())}, 0)
		require.NoError(t, err)
		_, err = r.tryLogin(&brepclient.ClientOptions{Identity: groupAdmin})
		require.Error(t, err)
		synctest.Wait()
		require.Equal(t, 1, r.server.LogStats().Reads)

		permit.Store(&relay.Permit{Logs: &relay.LogPermissions{Write: true}})
		r.server.Reauthenticate()
		owner.add(feed, "secret")
		require.Equal(t, frame.CodeDenied, member.reply(live).Code)
	})
}
