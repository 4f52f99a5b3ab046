package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

// request returns the answer to a request. A notice may come first, also of a change that another node made a moment before
// the peer began to listen. It is kept for notice and notices.
func (p *logPeer) request(body []byte) []byte {
	p.t.Helper()
	p.send(p.frame(frame.TypeRequest, frame.AppendRequest(nil, 1, body)))
	for {
		f := p.next()
		require.Equal(p.t, frame.TypeResponse, f.Type)
		n, err := logs.DecodeNotice(f.Payload)
		if err != nil {
			return f.Payload
		}
		p.earlyNotices = append(p.earlyNotices, n)
	}
}

func (p *logPeer) pages() (pages [][]logs.GroupRow) {
	p.t.Helper()
	for after := ""; ; {
		answer := p.request(logs.GroupsRequest(after))
		rows, next, err := logs.DecodeGroups(answer)
		require.NoError(p.t, err, "%.200s", answer)
		if pages, after = append(pages, rows), next; next == "" {
			return pages
		}
	}
}

// rows returns the peer's list, without the ranks of invitations.
func (p *logPeer) rows() []logs.GroupRow {
	rows := slices.Concat(p.pages()...)
	for i := range rows {
		rows[i].Rank = 0
	}
	return rows
}

// groups returns the rows of the groups that the peer has not left.
func (p *logPeer) groups() []logs.GroupRow {
	return slices.DeleteFunc(p.rows(), func(row logs.GroupRow) bool { return row.Left })
}

// requireGroup requires that the peer's only group has the roster r.
func (p *logPeer) requireGroup(r *roster.Roster, used bool) {
	p.t.Helper()
	require.Equal(p.t, []logs.GroupRow{rowOf(r, used)}, p.groups())
}

// compare reads a roster as a member that has it does.
func (p *logPeer) compare(r *roster.Roster) *frame.Brep {
	return p.readFrame(logs.Read{Log: r.Address().Roster(), After: logs.Anchor{ID: r.ID}})
}

func rowOf(r *roster.Roster, used bool) logs.GroupRow {
	return logs.GroupRow{Owner: r.Admins.Owner, ID: r.Admins.Group, Roster: r.ID, Used: used}
}

// invite hosts n groups of the peer that name groupMember.
func (p *logPeer) invite(n int) (rosters []*roster.Roster) {
	for i := range n {
		var id crypto.GroupID
		binary.BigEndian.PutUint32(id[4:], uint32(i))
		r := signRoster(p.id, nil, func(r *roster.Roster) {
			r.Admins, r.Members = roster.SignAdmins(p.id, id, 1, nil), []roster.Member{{Key: groupMember.Public(), Since: 1}}
		})
		p.must(p.rosterFrame(r, false))
		rosters = append(rosters, r)
	}
	return rosters
}

// storeUnannounced replaces a roster in the store, as a node does that crashes before its announcement.
func storeUnannounced(t testing.TB, store inbox.Store, r *roster.Roster) {
	id, done := r.Address().Roster(), make(chan error, 1)
	f := frame.Brep{Type: frame.TypeRoster, Payload: slices.Concat([]byte{0}, r.Encoded, r.KeyBlock)}
	to := inbox.Address{Realm: relay.RealmLog, Name: string(id[:])}
	e := &inbox.Entry{To: to, From: to, Data: f.Append(nil), Stored: time.Now(), Expires: time.Now().AddDate(1, 0, 0)}
	store.Put(t.Context(), e, inbox.Quota{Messages: 1, DropOldest: true}, func(r inbox.Result) { done <- r.Err })
	require.NoError(t, <-done)
}

func countMarks(t *testing.T, r *rig) (n int) {
	for _, err := range r.server.State.Range(t.Context(), "brep-used-groups-v1", "") {
		require.NoError(t, err)
		n++
	}
	return n
}

// A listingStore is a hookedStore that is an inbox.Lister.
type listingStore struct {
	hookedStore
	list func(context.Context) error // before Addressees, which an error prevents
}

func (s *listingStore) Addressees(ctx context.Context) ([]inbox.Address, error) {
	if s.list != nil {
		if err := s.list(ctx); err != nil {
			return nil, err
		}
	}
	return s.Store.(inbox.Lister).Addressees(ctx)
}

func listingBubble(t *testing.T, f func(t *testing.T, r *rig, store *listingStore)) {
	synctest.Test(t, func(t *testing.T) {
		store := &listingStore{hookedStore: hookedStore{Store: inbox.NewMemory(nil)}}
		f(t, newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.Unmetered = true })), store)
	})
}

func TestGroupListFollowsTheRoster(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		owner.requireGroup(firstRoster, true)
		member.requireGroup(firstRoster, false)
		assert.Empty(t, b.logPeer(groupOutcast).groups())

		member.must(member.compare(firstRoster))
		second := signRoster(groupOwner, firstRoster, nil)
		owner.must(owner.rosterFrame(second, false))
		member.requireGroup(second, true)

		third := signRoster(groupOwner, second, removeMember)
		owner.must(owner.rosterFrame(third, false))
		assert.Empty(t, member.groups())
		assert.Zero(t, countMarks(t, a))

		to, seqs := relay.Address{Realm: relay.RealmLog, Name: string(rosterLog[:])}, []uint64{}
		for e, err := range a.server.Inbox.Entries(t.Context(), to, 0) {
			require.NoError(t, err)
			seqs = append(seqs, e.Seq)
		}
		owner.requireGroup(third, true)
		_, err := a.server.Erase(t.Context(), to, seqs...)
		require.NoError(t, err)
		assert.Empty(t, owner.groups())
	})
}

func TestWhatCountsAsUseOfAGroup(t *testing.T) {
	for name, c := range map[string]struct {
		frame func(*logPeer) *frame.Brep
		used  bool
	}{
		"look":          {func(p *logPeer) *frame.Brep { return p.readFrame(logs.Read{Log: rosterLog}) }, false},
		"look at part":  {func(p *logPeer) *frame.Brep { return p.readFrame(logs.Read{Log: rosterLog, Mode: logs.Part}) }, false},
		"refused entry": {func(p *logPeer) *frame.Brep { p.epoch++; return p.entry(feed, "x") }, false},
		"comparison":    {func(p *logPeer) *frame.Brep { return p.compare(firstRoster) }, true},
		"read":          {func(p *logPeer) *frame.Brep { return p.readFrame(logs.Read{Log: feed}) }, true},
		"append":        {func(p *logPeer) *frame.Brep { return p.entry(feed, "x") }, true},
		"roster":        {func(p *logPeer) *frame.Brep { return p.rosterFrame(firstRoster, false) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			logBubble(t, nil, func(t *testing.T, r *rig, _ *logPeer) {
				member := r.logPeer(groupMember)
				member.call(c.frame(member))
				member.requireGroup(firstRoster, c.used)
				member.request([]byte(`{"t":"erase"}`))
				member.requireGroup(firstRoster, false)
			})
		})
	}
}

func TestGroupListSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	run := func(f func(*rig)) {
		db, err := disk.Open(dir, &disk.Options{Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer db.Close()
		r := newRig(t, withLogs(db.Inbox(), func(s *relay.Server) { s.State = db.State() }))
		defer r.server.Close()
		f(r)
	}
	run(func(r *rig) {
		r.host()
		r.logPeer(groupMember).add(feed, "hello")
	})
	run(func(r *rig) {
		r.logPeer(groupAdmin).requireGroup(firstRoster, false)
		r.logPeer(groupMember).requireGroup(firstRoster, true)
		r.logPeer(groupOwner).requireGroup(firstRoster, true)
	})
}

func TestGroupListInACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		node := func() *rig { return newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db.Node() })) }
		a, b := node(), node()
		member := b.logPeer(groupMember)
		assert.Empty(t, member.groups())
		a.host()
		synctest.Wait()
		member.requireGroup(firstRoster, false)

		second := signRoster(groupOwner, firstRoster, nil)
		storeUnannounced(t, a.server.Inbox, second)
		member.requireGroup(second, false)

		third := signRoster(groupOwner, second, func(r *roster.Roster) {
			r.Members = append(slices.Clone(r.Members), roster.Member{Key: groupOutcast.Public(), Since: 1})
		})
		storeUnannounced(t, a.server.Inbox, third)
		time.Sleep(7 * time.Minute)
		b.logPeer(groupOutcast).requireGroup(third, false)

		elsewhere := a.logPeer(groupAdmin)
		elsewhere.add(feed, "hello")
		require.NoError(t, elsewhere.Close())
		b.logPeer(groupAdmin).requireGroup(third, true)
	})
}

func TestMemberOfManyGroups(t *testing.T) {
	testenv.Medium(t)
	listingBubble(t, func(t *testing.T, r *rig, store *listingStore) {
		rosters, member := r.logPeer(groupOwner).invite(500), r.logPeer(groupMember)
		first := member.groups()
		require.Len(t, first, 256, "the limit for one owner")
		for _, r := range rosters {
			if slices.Contains(first, rowOf(r, false)) {
				member.must(member.compare(r))
			}
		}
		before := store.queries.Load()
		pages := member.pages()
		assert.Equal(t, before, store.queries.Load())
		require.Len(t, pages, 2)
		var want []logs.GroupRow
		for _, r := range rosters {
			want = append(want, rowOf(r, slices.Contains(first, rowOf(r, false))))
		}
		assert.ElementsMatch(t, want, member.rows())
		assert.False(t, slices.ContainsFunc(pages[0], func(r logs.GroupRow) bool { return !r.Used }), "used groups come first")
	})
}

func TestInvitationsAreLimitedBySource(t *testing.T) {
	testenv.Medium(t)
	listingBubble(t, func(t *testing.T, r *rig, _ *listingStore) {
		honest := r.logPeerAt(groupOwner, 1).invite(1)[0]
		time.Sleep(time.Second)
		for n := range byte(3) {
			r.logPeerAt(testenv.NumberedIdentity(10+n), 2).invite(180)
		}
		rows := r.logPeer(groupMember).groups()
		assert.Equal(t, 1+512, len(rows))
		assert.Contains(t, rows, rowOf(honest, false))
	})
}

func TestInvitationsOfBlockedOwnersAreLeftOut(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		owner.invite(2)
		member := r.logPeer(groupMember)
		member.add(feed, "hello")
		require.Len(t, member.groups(), 3)
		member.request(fmt.Appendf(nil, `{"t":"block","key":"%s"}`, groupOwner.Public()))
		member.requireGroup(firstRoster, true)
	})
}

func TestListingRenewsOnlyUsedGroups(t *testing.T) {
	const ttl = 4 * time.Hour
	logBubble(t, func(s *relay.Server) { s.Limits.LogTTL = ttl }, func(t *testing.T, r *rig, owner *logPeer) {
		owner.invite(1)
		other := r.logPeer(groupOutcast)
		other.must(other.rosterFrame(signRoster(groupOutcast, other.invite(1)[0], func(r *roster.Roster) { r.Members = nil }), false))
		member := r.logPeer(groupMember)
		member.must(member.compare(firstRoster))
		for _, p := range []*logPeer{owner, other, member} {
			require.NoError(t, p.Close())
		}
		list := func(id *crypto.Identity) []logs.GroupRow {
			p := r.logPeer(id)
			defer p.Close()
			return p.groups()
		}
		time.Sleep(ttl)
		assert.Len(t, list(groupMember), 2)
		assert.Len(t, list(groupOutcast), 1)
		time.Sleep(ttl / 2)
		assert.Equal(t, []logs.GroupRow{rowOf(firstRoster, true)}, list(groupMember))
		assert.Empty(t, list(groupOutcast), "a dissolved group expires")

		// A scan deletes the mark of an expired group, also if its member never returns.
		time.Sleep(2 * ttl)
		require.Equal(t, 1, countMarks(t, r))
		list(groupOutcast)
		synctest.Wait()
		assert.Zero(t, countMarks(t, r))
	})
}

func TestGroupListAsksThePolicy(t *testing.T) {
	deny := func(s *relay.Server) {
		s.Policy.Join = func(_ context.Context, j relay.JoinInfo) error {
			if j.Group.Name == string(rosterLog[:]) {
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return nil
		}
	}
	logBubble(t, deny, func(t *testing.T, r *rig, owner *logPeer) { owner.requireGroup(owner.invite(1)[0], true) })
}

func TestGroupListWithASlowOrFailingScan(t *testing.T) {
	listingBubble(t, func(t *testing.T, r *rig, store *listingStore) {
		storeUnannounced(t, store, firstRoster)
		results := make(chan error)
		store.list = func(ctx context.Context) error {
			select {
			case err := <-results:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		assert.Empty(t, r.logPeer(groupMember).groups())
		results <- errors.New("the disk is busy")
		results <- nil
		synctest.Wait()
		r.logPeer(groupAdmin).requireGroup(firstRoster, false)
		time.Sleep(time.Hour)
		require.NoError(t, r.server.Close(), "a scan that hangs does not delay this")
	})
}

func TestMalformedGroupListRequests(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		assert.Empty(t, owner.whyUnavailable("logs"))
		denied(t, frame.CodeMalformed, string(owner.request(logs.GroupsRequest("elsewhere"))))
		denied(t, frame.CodeMalformed, string(owner.request([]byte(`{"t":"list_groups","after":1}`))))
	})
}
