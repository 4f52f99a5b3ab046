package storage

import (
	"context"
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

const movedTo = "wss://new.example"

// signMove returns a move with the admin serial 3, after change has been applied to it. change may be nil.
func signMove(signer *crypto.Identity, change func(*roster.Move)) []byte {
	m := roster.Move{
		Owner: groupOwner.Public(), Group: firstRoster.Admins.Group,
		From: firstRoster.Relay, To: crypto.PublicKey{9}, Serial: 3, URL: movedTo,
	}
	if change != nil {
		change(&m)
	}
	return m.Sign(signer)
}

func (p *logPeer) tryMove(move []byte) string {
	p.t.Helper()
	return string(p.request(logs.EncodeMove(logs.PutMoveVerb, move)))
}

func (p *logPeer) move(change func(*roster.Move)) {
	p.t.Helper()
	require.Contains(p.t, p.tryMove(signMove(groupOwner, change)), `"ok":true`)
}

func (p *logPeer) refusedForMove(f *frame.Brep) {
	p.t.Helper()
	r := p.refused(frame.CodeDenied, f)
	require.Contains(p.t, r.Reason, movedTo)
	require.NotZero(p.t, r.Flags&logs.Moved)
}

// untilMoved returns the texts that a read gets before it is told of a move.
func (p *logPeer) untilMoved(read *frame.Brep) string {
	p.t.Helper()
	var entries []logs.Entry
	for {
		r := p.reply(read)
		entries = append(entries, r.Entries...)
		if r.Flags&logs.Moved != 0 {
			return wordsOf(entries)
		}
	}
}

func withAdminSerial(serial uint32) *roster.Roster {
	return signRoster(groupOwner, firstRoster, func(r *roster.Roster) {
		r.Admins = roster.SignAdmins(groupOwner, r.Admins.Group, serial, r.Admins.Keys)
	})
}

func storedAt(id logs.ID) inbox.Address {
	return inbox.Address{Realm: relay.RealmLog, Name: string(id[:])}
}

func TestMoveHoldsUntilAHigherAdminSerial(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member, reader := a.host(), b.logPeer(groupMember), b.logPeer(groupAdmin)
		early := member.entry(feed, "early")
		member.must(early)
		read := reader.follow(feed, logs.Anchor{})
		reader.catchUp(read)
		owner.move(func(m *roster.Move) { m.URL = "wss://typo.example" })
		owner.move(nil)
		owner.move(nil)

		// A node checks the roster once for a batch of frames, and that of the early entry may not have ended.
		member = b.logPeer(groupMember)
		member.refusedForMove(member.entry(feed, "late"))
		member.must(early)
		require.Empty(t, reader.untilMoved(read))
		request := logs.GetMoveRequest(feed.Group())
		require.Contains(t, string(member.request(request)), hex.EncodeToString(signMove(groupOwner, nil)))
		require.Contains(t, string(b.logPeer(groupOutcast).request(request)), "not-in-room")

		require.Contains(t, owner.tryMove(signMove(groupOwner, func(m *roster.Move) { m.Serial = 2 })), "outdated")
		member.must(member.rosterFrame(firstRoster, true))
		reader.refusedForMove(reader.rosterFrame(signRoster(groupAdmin, firstRoster, removeMember), false))
		owner.refusedForMove(owner.rosterFrame(withAdminSerial(3), true))
		owner.must(owner.rosterFrame(withAdminSerial(4), true))
		require.Contains(t, owner.tryMove(signMove(groupOwner, nil)), "outdated")
		member = b.logPeer(groupMember)
		member.add(feed, "back")
		require.Equal(t, "early back", member.words(feed))
	})
}

func TestInvalidMoveChangesNothing(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		for want, change := range map[string]func(*roster.Move){
			"outdated":    func(m *roster.Move) { m.Serial = 1 },
			"this relay":  func(m *roster.Move) { m.From[0]++ },
			"another key": func(m *roster.Move) { m.To = m.From },
			"not-in-room": func(m *roster.Move) { m.Group[0]++ },
			"printable":   func(m *roster.Move) { m.URL += "\x1b[2J" },
			"512":         func(m *roster.Move) { m.URL = strings.Repeat("a", 513) },
		} {
			require.Contains(t, owner.tryMove(signMove(groupOwner, change)), want)
		}
		require.Contains(t, owner.tryMove(nil), "malformed")
		require.Contains(t, owner.tryMove(signMove(groupAdmin, nil)), "bad-signature")
		require.Contains(t, r.logPeer(groupAdmin).tryMove(signMove(groupOwner, nil)), "denied")
		owner.add(feed, "here")
	})
}

func TestMoveLivesAsLongAsItsRoster(t *testing.T) {
	const ttl = time.Minute
	logBubble(t, func(s *relay.Server) { s.Limits.LogTTL = ttl }, func(t *testing.T, r *rig, owner *logPeer) {
		stored := func() int {
			n, _, err := r.server.Inbox.Count(t.Context(), storedAt(feed.Group().Move()))
			require.NoError(t, err)
			return n
		}
		owner.move(nil)
		for range 12 {
			time.Sleep(ttl / 3)
			owner.refusedForMove(owner.entry(feed, "late"))
			require.Equal(t, 1, stored())
		}
		time.Sleep(3 * ttl)
		require.Zero(t, stored())

		r.host().move(nil)
		group := feed.Group()
		operator := admin.New(admin.Config{Server: r.server, Identity: r.Identity})
		_, err := operator.EraseLog(t.Context(), hex.EncodeToString(group[:]))
		require.NoError(t, err)
		require.Zero(t, stored())
	})
}

func TestMoveOutlastsARosterOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inbox.NewMemory(nil)
		owner := newRig(t, withLogs(store, nil)).host()
		owner.move(nil)
		changed := owner.rosterFrame(signRoster(groupAdmin, firstRoster, nil), false)
		e := &inbox.Entry{To: storedAt(rosterLog), Data: changed.Append(nil), Stored: time.Now()}
		e.Expires = e.Stored.Add(time.Hour)
		store.Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
		member := newRig(t, withLogs(store, nil)).logPeer(groupMember)
		member.refusedForMove(member.entry(feed, "late"))
	})
}

// A slowFeed is a store in which the entries of the feed arrive late.
type slowFeed struct {
	inbox.Store
	delay time.Duration
}

func (s slowFeed) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if e.To == storedAt(feed) {
		time.Sleep(s.delay)
	}
	s.Store.Put(ctx, e, q, done)
}

type slowFeedNode struct {
	cluster.Cluster
	delay time.Duration
}

func (n slowFeedNode) Inbox() inbox.Store { return slowFeed{n.Cluster.Inbox(), n.delay} }

func TestAppendThatRacesAMoveIsRefusedOrRead(t *testing.T) {
	for _, c := range []struct {
		clustered bool
		delay     time.Duration
		code      frame.Code
		read      string
	}{
		{false, 900 * time.Millisecond, 0, "first racing"},
		{false, 1100 * time.Millisecond, frame.CodeDenied, "first"},
		{true, 900 * time.Millisecond, 0, "first racing"},
		{true, 1100 * time.Millisecond, frame.CodeDenied, "first"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newRig(t, withLogs(slowFeed{inbox.NewMemory(nil), c.delay}, nil))
			b := a
			if c.clustered {
				db := clustertest.New()
				a = newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = db.Node() }))
				b = newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster = slowFeedNode{db.Node(), c.delay} }))
			}
			owner, reader, member := a.host(), a.logPeer(groupAdmin), b.logPeer(groupMember)
			member.add(feed, "first")
			synctest.Wait() // the next entry begins a batch, for which the node checks the roster again
			read := reader.follow(feed, logs.Anchor{})
			racing := member.entry(feed, "racing")
			member.send(racing)
			synctest.Wait()
			owner.move(nil)
			require.Equal(t, c.read, reader.untilMoved(read))
			require.Equal(t, c.code, member.reply(racing).Code)
		})
	}
}
