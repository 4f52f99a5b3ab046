package locate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// A rig is the parts of one relay, whose server has no clients. It records what the parts ask of
// the layer above.
type rig struct {
	*Parts
	*meshtest.Network
	t      *testing.T
	client *crypto.Identity

	fetched []crypto.PublicKey // holders
	results []Location
	trusts  bool // claims
}

func newRig(t *testing.T) *rig {
	r := &rig{Network: meshtest.NewNetwork(t), t: t, client: testenv.NumberedIdentity(1)}
	r.Parts = New(&Config{
		Self: r.Self, Exec: r.Exec, Network: r.Network, Members: r.Network, Server: r, Fetcher: r, Attested: NewAttested(10),
	})
	return r
}

func (*rig) HasReceiver(relay.Address) bool { return false }
func (*rig) Waiting(relay.Address) bool     { return true }

func (r *rig) Fetch(_ *Attachment, holder crypto.PublicKey, _ time.Time) {
	r.fetched = append(r.fetched, holder)
}
func (*rig) Claim(_, _ crypto.PublicKey, _ time.Time) {}

func (*rig) Renew(*Attachment, time.Time) {}
func (*rig) Cancel(crypto.PublicKey)      {}

func (*rig) Querying(time.Time) bool          { return true }
func (r *rig) Claimed(time.Time) bool         { return r.trusts }
func (*rig) Patient() bool                    { return false }
func (r *rig) Found(at Location, _ time.Time) { r.results = append(r.results, at) }
func (r *rig) Missing(time.Time)              { r.results = append(r.results, Location{Missing: true}) }
func (r *rig) link(n byte) *peering.Link      { return r.AddLink(testenv.NumberedIdentity(n).Public()) }

func (r *rig) attachment(to crypto.PublicKey, lasts time.Duration) *Attachment {
	signed := linkframe.Attachment(crypto.Attach(r.client, to, time.Now().Add(lasts)))
	a, err := Verify(&signed, time.Now())
	require.NoError(r.t, err)
	return a
}

func (r *rig) answerAt(l *peering.Link, attachments ...*Attachment) {
	at := linkframe.At{Client: r.client.Public()}
	for _, a := range attachments {
		at.Places = append(at.Places, linkframe.Place{Attachment: a.Signed})
	}
	require.NoError(r.t, r.Finder.HandleAt(l, at.Append(nil), time.Now()))
}

func TestFinderTakesTheLatestAttachment(t *testing.T) {
	r := newRig(t)
	a, b := r.link(2), r.link(3)
	r.Do(func() { r.Finder.Find(r.client.Public(), r, time.Now()) })
	assert.Equal(t, []frame.Type{frame.TypeWhere}, r.SentTypes(a.Key))
	r.answerAt(b, r.attachment(b.Key, time.Hour))
	assert.Empty(t, r.results, "one owner has not answered")
	r.answerAt(a, r.attachment(a.Key, time.Minute))
	want := Location{Relay: b.Key, Attached: true}
	assert.Equal(t, []Location{want}, r.results)
	cached, _ := r.Cache.Get(r.client.Public(), time.Now())
	assert.Equal(t, want, cached)
	assert.True(t, r.Attested.Has(r.client.Public()))
}

func TestFinderFallsBackToAQuery(t *testing.T) {
	for _, trusts := range []bool{false, true} {
		r := newRig(t)
		l, client := r.link(2), r.client.Public()
		r.trusts = trusts
		r.Do(func() {
			r.Finder.Find(client, r, time.Now())
			r.Finder.Expire(time.Now().Add(AskTimeout))
		})
		assert.Equal(t, []frame.Type{frame.TypeWhere, frame.TypeNodeInfo}, r.SentTypes(l.Key))
		r.answerAt(l)
		assert.Empty(t, r.results, "a late AT does not answer the query")
		r.Do(func() { r.Finder.QueryAnswered(l, client, true, time.Now()) })
		require.Len(t, r.results, 1)
		assert.Equal(t, !trusts, r.results[0].Missing)
		cached, _ := r.Cache.Get(client, time.Now())
		assert.Equal(t, l.Key, cached.Relay, "even an unproven claim shows where to offer mail")
	}
}

func TestWatchEndsWithAnAnnouncement(t *testing.T) {
	r := newRig(t)
	l, other := r.link(2), r.link(3)
	r.Do(func() { r.Finder.Watch(r.client.Public(), r) })
	here := hereFrame(r.attachment(l.Key, time.Hour), false)
	require.NoError(t, r.Rendezvous.HandleHere(other, here.Payload, time.Now()))
	assert.Empty(t, r.results)
	assert.Positive(t, r.Penalties[other.Key], "only the client's relay may announce it")
	require.NoError(t, r.Rendezvous.HandleHere(l, here.Payload, time.Now()))
	assert.Equal(t, []Location{{Relay: l.Key, Attached: true}}, r.results)
	assert.Empty(t, r.Sent(l.Key))
}

func TestAnnouncementsAreRepeated(t *testing.T) {
	r := newRig(t)
	r.Do(func() {
		r.Presence.Attach(r.attachment(r.Self, time.Hour), time.Now())
		r.Holdings.Add(meshtest.Key(1), time.Now())
	})
	owner := r.link(2).Key
	tick := func() []frame.Type {
		r.Do(func() { r.Tick(1, time.Now()) })
		return r.SentTypes(owner)
	}
	both := []frame.Type{frame.TypeHere, frame.TypeMail}
	assert.Equal(t, both, tick(), "to a new owner")
	r.Refresh()
	assert.Empty(t, tick())
	r.Do(func() { r.Announcer.Forget(owner) })
	assert.Equal(t, both, tick(), "to one that may have lost them")
}

func TestMailIsAnnouncedAgainBeforeOwnersForgetIt(t *testing.T) {
	r := newRig(t)
	owner := r.link(2).Key
	r.Do(func() { r.Holdings.Add(meshtest.Key(1), time.Now()) })
	require.Equal(t, []frame.Type{frame.TypeMail}, r.SentTypes(owner))
	sentAfter := func(d time.Duration) []frame.Type {
		for range 2 {
			r.Do(func() { r.Tick(1, time.Now().Add(d)) })
		}
		return r.SentTypes(owner)
	}
	assert.Empty(t, sentAfter(holderTTL/4))
	assert.Equal(t, []frame.Type{frame.TypeMail}, sentAfter(holderTTL/2))
}

func TestAttachFetchesAnnouncedMail(t *testing.T) {
	r := newRig(t)
	holder := r.link(2)
	mail := mailFrame(r.client.Public(), holder.Key)
	require.NoError(t, r.Rendezvous.HandleMail(holder, &mail, time.Now()))
	assert.Empty(t, r.fetched)
	r.Do(func() { r.Presence.Attach(r.attachment(r.Self, time.Hour), time.Now()) })
	assert.Equal(t, []crypto.PublicKey{holder.Key}, r.fetched)
}

func TestRegistryShares(t *testing.T) {
	self, greedy, honest, now := meshtest.Key(1000), meshtest.Key(1001), meshtest.Key(1002), time.Now()
	r := newRegistry(self)
	r.Capacity = 40
	for i := range 100 {
		r.addHolder(meshtest.Key(i), greedy, nil, now)
	}
	assert.Equal(t, 40/(ShareDivisor+1), r.byRelay[greedy])
	assert.Equal(t, r.Records(), r.Len(), "nothing is kept of what is refused")
	assert.True(t, r.addHolder(meshtest.Key(0), honest, nil, now))
	for i := range 100 {
		assert.True(t, r.addHolder(meshtest.Key(i), self, nil, now), "our own records have no limit")
	}
	r.sweep(now.Add(holderTTL))
	assert.Zero(t, r.Len())
	assert.Zero(t, r.Records())
	assert.Empty(t, r.byRelay)
}
