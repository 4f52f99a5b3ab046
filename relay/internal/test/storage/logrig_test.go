package storage

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

// The group of these tests has an owner, an admin and a member.
var (
	groupOwner, groupAdmin    = testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
	groupMember, groupOutcast = testenv.NumberedIdentity(3), testenv.NumberedIdentity(4)

	feed, document = logID(logs.KindFeed, 1), logID(logs.KindDocument, 1)
	rosterLog      = feed.Group().Roster()
	firstRoster    = signRoster(groupOwner, nil, nil)
)

func logID(kind logs.Kind, name byte) logs.ID {
	id := roster.Address(groupOwner.Public(), crypto.GroupID{1}).Roster()
	id[16], id[17] = byte(kind), name
	return id
}

// signRoster returns the successor of old, or the first roster, after change has been applied to it.
func signRoster(signer *crypto.Identity, old *roster.Roster, change func(*roster.Roster)) *roster.Roster {
	r := roster.Roster{
		Admins: roster.SignAdmins(groupOwner, crypto.GroupID{1}, 1, []crypto.PublicKey{groupAdmin.Public()}),
		Epoch:  1, Relay: testenv.NumberedIdentity(relaySeed).Public(), KeyBlock: keyBlock(0),
		Members: []roster.Member{{Key: groupAdmin.Public(), Since: 1}, {Key: groupMember.Public(), Since: 1}},
	}
	if old != nil {
		r = *old
		r.Previous = old.ID
	}
	if r.Serial++; change != nil {
		change(&r)
	}
	signed, err := roster.Sign(signer, r)
	if err != nil {
		panic(err)
	}
	return signed
}

// keyBlock returns a key block without frames, whose encrypted log keys have the given size.
func keyBlock(size int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(size)), make([]byte, size)...)
}

func removeMember(r *roster.Roster) {
	r.Epoch, r.Members = r.Epoch+1, []roster.Member{{Key: groupAdmin.Public(), Since: 1}}
}

// withLogs configures a rig that keeps logs in a store. set may be nil.
func withLogs(store inbox.Store, set func(*relay.Server)) func(*rig) {
	return func(r *rig) {
		r.Logs, r.server.Inbox = true, store
		if inbox.IsDurable(store, false) {
			r.server.State = inbox.NewMemoryState(nil)
		}
		if set != nil {
			set(r.server)
		}
	}
}

// logBubble runs f in simulated time, with the owner of a hosted group on a memory store.
func logBubble(t *testing.T, set func(*relay.Server), f func(t *testing.T, r *rig, owner *logPeer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, withLogs(inbox.NewMemory(nil), set))
		f(t, r, r.host())
	})
}

// onEveryStore runs f with two nodes of a cluster, or twice the same server. PostgreSQL needs -long.
func onEveryStore(t *testing.T, limits relay.Limits, f func(t *testing.T, a, b *rig)) {
	alone := func(t *testing.T, store inbox.Store) {
		r := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits = limits }))
		f(t, r, r)
	}
	node := func(t *testing.T, c cluster.Cluster) *rig {
		return newRig(t, withLogs(nil, func(s *relay.Server) { s.Cluster, s.Limits = c, limits }))
	}
	t.Run("memory", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { alone(t, inbox.NewMemory(nil)) })
	})
	t.Run("disk", func(t *testing.T) {
		db, err := disk.Open(t.TempDir(), &disk.Options{Logger: quiet})
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		alone(t, db.Inbox())
	})
	t.Run("cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			f(t, node(t, db.Node()), node(t, db.Node()))
		})
	})
	t.Run("postgres", func(t *testing.T) {
		testenv.Long(t)
		url, schema := pgtest.Shared(t).URL(), pgtest.Schema()
		open := func() *rig {
			db, err := postgres.Open(t.Context(), url, &postgres.Options{Schema: schema, Logger: quiet})
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })
			return node(t, db)
		}
		f(t, open(), open())
	})
}

// A logPeer sends log frames, and sorts the replies by the frames that they answer.
type logPeer struct {
	*peer
	epoch   uint32
	replies map[[16]byte][]logs.Reply

	earlyNotices []logs.Notice // that have arrived before the answer to a request
}

func newLogPeer(p *peer) *logPeer {
	p.t.Cleanup(func() { _ = p.Close() })
	return &logPeer{peer: p, epoch: 1, replies: make(map[[16]byte][]logs.Reply)}
}

func (r *rig) logPeer(id *crypto.Identity) *logPeer { return newLogPeer(r.login(id)) }

// host logs the owner in, who presents the first roster.
func (r *rig) host() *logPeer {
	owner := r.logPeer(groupOwner)
	owner.must(owner.rosterFrame(firstRoster, false))
	return owner
}

func (p *logPeer) logFrame(typ frame.Type, payload ...[]byte) *frame.Brep {
	f := p.frame(typ, payload...)
	rand.Read(f.ID[:])
	return f
}

func (p *logPeer) rosterFrame(r *roster.Roster, repair bool) *frame.Brep {
	flag := []byte{0}
	if repair {
		flag[0] = 1
	}
	return p.logFrame(frame.TypeRoster, flag, r.Encoded, r.KeyBlock)
}

// entry returns an APPEND frame. The relay cannot tell that the text is not encrypted.
func (p *logPeer) entry(log logs.ID, text string) *frame.Brep {
	return p.logFrame(frame.TypeAppend, (&logs.Header{Log: log, Epoch: p.epoch}).Append(nil, frame.TypeAppend), []byte(text))
}

func (p *logPeer) snapshot(anchor logs.Anchor, text string) *frame.Brep {
	h := logs.Header{Log: document, Epoch: p.epoch, Anchor: anchor}
	return p.logFrame(frame.TypeSnapshot, h.Append(nil, frame.TypeSnapshot), []byte(text))
}

func (p *logPeer) readFrame(q logs.Read) *frame.Brep {
	return p.logFrame(frame.TypeRead, q.Append(nil))
}

// reply returns the next reply to f.
func (p *logPeer) reply(f *frame.Brep) logs.Reply {
	p.t.Helper()
	for len(p.replies[f.ID]) == 0 {
		in := p.next()
		require.Equal(p.t, frame.TypeLogReply, in.Type)
		r, err := logs.DecodeReply(in.Payload)
		require.NoError(p.t, err)
		p.replies[in.ID] = append(p.replies[in.ID], r)
	}
	r := p.replies[f.ID][0]
	p.replies[f.ID] = p.replies[f.ID][1:]
	return r
}

func (p *logPeer) call(f *frame.Brep) logs.Reply {
	p.t.Helper()
	p.send(f)
	return p.reply(f)
}

// must sends all frames, and then requires that each has succeeded.
func (p *logPeer) must(frames ...*frame.Brep) {
	p.t.Helper()
	require.NoError(p.t, p.Send(p.t.Context(), frames...))
	for _, f := range frames {
		r := p.reply(f)
		require.Zero(p.t, r.Code, r.Reason)
	}
}

func (p *logPeer) refused(code frame.Code, f *frame.Brep) logs.Reply {
	p.t.Helper()
	r := p.call(f)
	require.Equal(p.t, code, r.Code, r.Reason)
	require.NotEmpty(p.t, r.Reason)
	return r
}

// add appends each word of a text as an entry.
func (p *logPeer) add(log logs.ID, words string) {
	p.t.Helper()
	var frames []*frame.Brep
	for word := range strings.FieldsSeq(words) {
		frames = append(frames, p.entry(log, word))
	}
	p.must(frames...)
}

func (p *logPeer) follow(log logs.ID, after logs.Anchor) *frame.Brep {
	f := p.readFrame(logs.Read{Log: log, After: after, Credit: 1 << 30})
	p.send(f)
	return f
}

func (p *logPeer) stop(read *frame.Brep) {
	f := p.readFrame(logs.Read{Log: logs.ID(read.Payload), Mode: logs.Stop})
	f.ID = read.ID
	p.send(f)
}

// catchUp returns the entries of a read until it has caught up.
func (p *logPeer) catchUp(read *frame.Brep) (entries []logs.Entry) {
	p.t.Helper()
	for {
		r := p.reply(read)
		require.Zero(p.t, r.Code, r.Reason)
		if entries = append(entries, r.Entries...); r.Flags&logs.CaughtUp != 0 {
			return entries
		}
	}
}

// all returns the entries after an anchor.
func (p *logPeer) all(log logs.ID, after logs.Anchor) []logs.Entry {
	p.t.Helper()
	read := p.follow(log, after)
	defer p.stop(read)
	return p.catchUp(read)
}

// words returns the texts of all that a new reader gets.
func (p *logPeer) words(log logs.ID) string {
	p.t.Helper()
	return wordsOf(p.all(log, logs.Anchor{}))
}

// silent requires, in a bubble, that a read has had no further reply.
func (p *logPeer) silent(read *frame.Brep) {
	p.t.Helper()
	synctest.Wait()
	p.call(p.logFrame(frame.TypeRead))
	require.Empty(p.t, p.replies[read.ID])
}

func wordsOf(entries []logs.Entry) string {
	var words []string
	for _, e := range entries {
		f, _ := frame.DecodeBrep(e.Frame)
		_, text, _ := logs.DecodeHeader(f.Type, f.Payload)
		words = append(words, string(text))
	}
	return strings.Join(words, " ")
}

func anchorAt(e logs.Entry) logs.Anchor {
	return logs.Anchor{Seq: e.Seq, ID: [16]byte(e.Frame[frame.BrepIDOffset:])}
}

// whyUnavailable returns the relay's reason for lacking a feature, or "" if it offers the feature.
func (p *logPeer) whyUnavailable(feature string) string {
	var c frame.Capabilities
	require.NoError(p.t, json.Unmarshal(p.request([]byte(`{"t":"capabilities"}`)), &c))
	reason := c.Unavailable[feature]
	require.Equal(p.t, reason == "", slices.Contains(c.Features, feature), "%s must be either offered or explained", feature)
	require.LessOrEqual(p.t, len(reason), 300, "clients would cut the reason")
	return reason
}
