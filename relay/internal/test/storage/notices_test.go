package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

var removalNotice = logs.Notice{Group: firstRoster.Address()}

func noticeOf(r *roster.Roster) logs.Notice {
	return logs.Notice{Group: r.Address(), Roster: r.ID, Epoch: r.Epoch}
}

// listen asks for notices.
func (p *logPeer) listen() *logPeer {
	p.t.Helper()
	require.Contains(p.t, string(p.request([]byte(`{"t":"capabilities"}`))), `"ok":true`)
	return p
}

func (p *logPeer) notice() logs.Notice {
	p.t.Helper()
	if len(p.earlyNotices) > 0 {
		n := p.earlyNotices[0]
		p.earlyNotices = p.earlyNotices[1:]
		return n
	}
	f := p.next()
	require.Equal(p.t, frame.TypeResponse, f.Type)
	require.NotContains(p.t, string(f.Payload), `"req"`)
	n, err := logs.DecodeNotice(f.Payload)
	require.NoError(p.t, err)
	return n
}

// notices returns, in a bubble, the notices that are on their way. It skips other frames.
func (p *logPeer) notices() (all []logs.Notice) {
	p.t.Helper()
	all, p.earlyNotices = p.earlyNotices, nil
	for more := true; more; {
		more = false
		synctest.Wait()
		probe := p.logFrame(frame.TypeRead)
		p.send(probe)
		for f := p.next(); f.ID != probe.ID; f = p.next() {
			more = true
			if f.Type == frame.TypeResponse {
				n, err := logs.DecodeNotice(f.Payload)
				require.NoError(p.t, err)
				all = append(all, n)
			}
		}
	}
	return all
}

// change presents the owner's successor of a roster.
func (p *logPeer) change(old *roster.Roster, change func(*roster.Roster)) *roster.Roster {
	p.t.Helper()
	r := signRoster(groupOwner, old, change)
	p.must(p.rosterFrame(r, false))
	return r
}

// addMemberAgain starts an epoch in which groupMember joins.
func addMemberAgain(r *roster.Roster) {
	removeMember(r)
	r.Members = append(r.Members, roster.Member{Key: groupMember.Public(), Since: r.Epoch})
}

func (r *rig) secondaryLogPeer(id *crypto.Identity) *logPeer { return newLogPeer(r.secondary(id)) }

func TestNoticesFollowTheRoster(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		member, admin := b.logPeer(groupMember).listen(), a.logPeer(groupAdmin).listen()
		owner := a.host()
		assert.Equal(t, noticeOf(firstRoster), member.notice())
		assert.Equal(t, noticeOf(firstRoster), admin.notice())

		second := owner.change(firstRoster, removeMember)
		assert.Equal(t, removalNotice, member.notice())
		assert.Equal(t, noticeOf(second), admin.notice())

		third := owner.change(second, addMemberAgain)
		assert.Equal(t, noticeOf(third), member.notice())
		assert.Equal(t, noticeOf(third), admin.notice())
	})
}

func TestWhoGetsNotices(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, _ *hookedStore) {
		admin := r.logPeer(groupAdmin).listen().listen()
		admin.request(fmt.Appendf(nil, `{"t":"block","key":"%s"}`, groupOwner.Public()))
		listed := []*logPeer{admin, r.secondaryLogPeer(groupAdmin).listen(), r.secondaryLogPeer(groupOwner).listen()}
		removed := r.secondaryLogPeer(groupMember).listen()
		stranger := r.logPeer(groupOutcast).listen()
		unasked := r.logPeer(groupMember)
		require.NoError(t, r.secondaryLogPeer(groupAdmin).listen().Close())

		second := owner.change(firstRoster, removeMember)
		for _, p := range listed {
			assert.Equal(t, []logs.Notice{noticeOf(second)}, p.notices())
		}
		assert.Equal(t, []logs.Notice{removalNotice}, removed.notices())
		assert.Empty(t, stranger.notices())
		assert.Empty(t, unasked.notices())

		owner.change(second, nil)
		assert.Empty(t, removed.notices())
	})
}

func TestUnchangedRostersCauseNoNotices(t *testing.T) {
	const ttl = time.Hour
	logBubble(t, func(s *relay.Server) { s.Limits.LogTTL = ttl }, func(t *testing.T, r *rig, _ *logPeer) {
		member := r.logPeer(groupMember).listen()
		for range 2 * ttl / (10 * time.Second) {
			time.Sleep(10 * time.Second)
			member.must(member.compare(firstRoster)) // it renews the roster, and fails at a notice
		}
		member.must(member.rosterFrame(firstRoster, false))
		assert.Empty(t, member.notices())
	})
}

// freeze fills the queue of a peer that does not read, with letters and with the pages of a feed.
func (p *logPeer) freeze(writer *logPeer) {
	for range 40 {
		writer.add(feed, strings.Repeat("x", 100<<10))
	}
	p.follow(feed, logs.Anchor{})
	for range 40 {
		writer.data(p.id, strings.Repeat("x", 100<<10))
	}
	synctest.Wait()
}

func TestNoticesWaitForAFrozenReader(t *testing.T) {
	testenv.Medium(t)
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, _ *hookedStore) {
		member, admin := r.logPeer(groupMember).listen(), r.logPeer(groupAdmin).listen()
		member.freeze(owner)
		latest := firstRoster
		for range 300 {
			latest = owner.change(latest, removeMember)
			require.Equal(t, noticeOf(latest), admin.notice(), "others do not wait")
			latest = owner.change(latest, addMemberAgain)
			require.Equal(t, noticeOf(latest), admin.notice())
		}
		other := owner.invite(1)[0]
		got := member.notices()
		assert.Less(t, len(got), 100, "those that did not fit into the queue were combined")
		assert.Equal(t, []logs.Notice{noticeOf(latest), noticeOf(other)}, got[len(got)-2:])
	})
}

func TestTooManyPendingNoticesBecomeOne(t *testing.T) {
	testenv.Medium(t)
	hookedBubble(t, func(t *testing.T, r *rig, owner *logPeer, _ *hookedStore) {
		member := r.logPeer(groupMember).listen()
		member.freeze(owner)
		owner.invite(400)
		got := member.notices()
		assert.Less(t, len(got), 100)
		assert.Zero(t, got[len(got)-1])
		second := owner.change(firstRoster, nil)
		assert.Equal(t, []logs.Notice{noticeOf(second)}, member.notices())
	})
}

// announce announces an address of the realm of logs, as another node would.
func (r *rig) announce(id logs.ID) {
	_, conn := host.Of(r.session(0).port)
	conn.Announce(relay.Address{Realm: relay.RealmLog, Name: string(id[:])})
}

func TestLateAnnouncementOfARemovalReportsTheLatestRoster(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, _ *logPeer) {
		member, admin := r.logPeer(groupMember).listen(), r.logPeer(groupAdmin).listen()
		group, key := firstRoster.Address(), groupMember.Public()
		r.announce(logs.ID(slices.Concat(group[:], []byte{0x80}, key[:15])))
		assert.Equal(t, []logs.Notice{noticeOf(firstRoster)}, member.notices())
		assert.Empty(t, admin.notices())
	})
}

func TestNoticesInACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		failing := db.Node()
		a := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = failing }))
		b := newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db.Node() }))
		a.host()
		synctest.Wait()
		member := b.secondaryLogPeer(groupMember).listen()

		// The notices follow from the announcement of the roster's address alone.
		second := signRoster(groupOwner, firstRoster, nil)
		storeUnannounced(t, a.server.Inbox, second)
		a.announce(rosterLog)
		assert.Equal(t, []logs.Notice{noticeOf(second)}, member.notices())

		storeUnannounced(t, a.server.Inbox, signRoster(groupOwner, second, removeMember))
		failing.Disconnect()
		assert.Zero(t, member.notice())
	})
}

// A failingStore's logs cannot be read while failing is set. Its inboxes can, since a new session reads its own in the
// background, and ends if that fails.
type failingStore struct {
	inbox.Store
	failing atomic.Bool
}

func (s *failingStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	if s.failing.Load() && to.Realm == relay.RealmLog {
		return func(yield func(*inbox.Entry, error) bool) { yield(nil, errors.New("the disk is busy")) }
	}
	return s.Store.Entries(ctx, to, from)
}

func TestUnreadableRosterCausesTheZeroNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &failingStore{Store: inbox.NewMemory(nil)}
		r := newRig(t, withLogs(store, nil))
		r.host()
		member := r.logPeer(groupMember).listen()
		store.failing.Store(true)
		r.announce(rosterLog)
		assert.Equal(t, []logs.Notice{{}}, member.notices())
	})
}

func TestTooManyAnnouncementsCauseTheZeroNotice(t *testing.T) {
	hookedBubble(t, func(t *testing.T, r *rig, _ *logPeer, store *hookedStore) {
		member := r.logPeer(groupMember).listen()
		second := signRoster(groupOwner, firstRoster, nil)
		storeUnannounced(t, store, second)
		resume := make(chan struct{})
		store.read = func(*inbox.Entry) { <-resume }
		r.announce(rosterLog)
		synctest.Wait()
		for i := range 20_000 {
			r.announce(logs.Group{byte(i), byte(i >> 8)}.Roster())
		}
		close(resume)
		got := member.notices()
		require.NotEmpty(t, got)
		assert.Zero(t, got[len(got)-1])
	})
}

func TestNoticesAskThePolicy(t *testing.T) {
	policy := func(s *relay.Server) {
		s.Policy.Join = func(ctx context.Context, j relay.JoinInfo) error {
			switch {
			case j.Group.Name != string(rosterLog[:]):
			case j.From == relay.KeyAddress(groupMember.Public()):
				return &relay.Refusal{Code: relay.CodeDenied, Close: 1008}
			case j.From == relay.KeyAddress(groupAdmin.Public()):
				<-ctx.Done()
			}
			return nil
		}
	}
	logBubble(t, policy, func(t *testing.T, r *rig, owner *logPeer) {
		member, admin := r.logPeer(groupMember).listen(), r.logPeer(groupAdmin).listen()
		owner.change(firstRoster, nil)
		allowed := owner.invite(1)[0]
		assert.Equal(t, []logs.Notice{noticeOf(allowed)}, member.notices())
		assert.Zero(t, admin.notice(), "the policy took too long")
	})
}
