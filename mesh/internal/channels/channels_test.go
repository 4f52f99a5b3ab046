package channels

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
	"github.com/sotto-relay/sotto/relay"
)

// A port records what it is offered. The mesh's lock guards it.
type port struct {
	Port
	offered []frame.Brep
	ignored int
}

func (p *port) Offer(m *relay.Message, _ *relay.Port) bool {
	f, err := frame.DecodeBrep(m.Data)
	p.offered = append(p.offered, f)
	return err == nil
}

func (p *port) Ignored(string) { p.ignored++ }

// A rig is a Router with one client and one link. No client has a primary session.
type rig struct {
	*Router
	net          *meshtest.Network
	in           *Receiver
	client, link port
}

func run(t *testing.T, f func(t *testing.T, r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{net: meshtest.NewNetwork(t)}
		r.Router = New(&Config{
			Self: r.net.Self, Exec: r.net.Exec, Network: r.net, Budget: rate.NewLimiter(rate.Inf, 0),
			Locate: func(_ crypto.PublicKey, done func(*crypto.PublicKey), _ time.Time) {
				r.net.Exec.Later(func() { done(nil) })
			},
		})
		r.in = r.NewReceiver(r.net.AddLink(meshtest.Key(1)), &r.link)
		f(t, r)
		r.net.Do(func() { r.Stop(time.Now()) })
		require.Empty(t, r.lookups)
		require.Zero(t, r.heldBytes)
	})
}

func (r *rig) send(kind frame.ChannelKind, endpoint byte, size int) (link Port, refusal relay.Code) {
	c := frame.Channel{Recipient: meshtest.Key(2), To: [16]byte{endpoint}, Kind: kind, Body: make([]byte, size)}
	f := frame.Brep{Type: frame.TypeSealed, Payload: c.Append(nil)}
	r.net.Do(func() { link, refusal = r.Route(&r.client, &c, &relay.Message{Data: f.Append(nil)}, time.Now()) })
	return link, refusal
}

// answer answers the query that is the nth frame on the link.
func (r *rig) answer(t *testing.T, n int, flags byte) {
	payload := r.link.offered[n].Payload
	payload[querySize-1] |= flags
	require.NoError(t, r.in.HandleAnswer(payload, time.Now()))
}

func TestHeldFramesAreBounded(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const size, perEndpoint, endpoints = 60_000, 100, 10
		for e := range byte(endpoints) {
			for range perEndpoint {
				r.send(frame.ChannelRecord, e, size)
			}
			if e == 0 {
				require.InDelta(t, maxLookupBytes, r.heldBytes, size+1000)
			}
		}
		require.InDelta(t, maxHeldBytes, r.heldBytes, size+1000)
		require.Len(t, r.link.offered, endpoints, "one query each")
		for r.heldBytes+1500 < maxHeldBytes {
			r.send(frame.ChannelRecord, endpoints, 1000)
		}

		r.send(frame.ChannelOpen, 99, 1280)
		r.answer(t, len(r.link.offered)-1, flagHolds)
		require.True(t, r.link.offered[len(r.link.offered)-1].IsChannel(), "a dial still passes")
	})
}

func TestOnlyRecordsUseEarlierResults(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.send(frame.ChannelRecord, 1, 8)
		r.answer(t, 0, 0)
		require.Len(t, r.client.offered, 1, "a BOUNCE")
		_, refusal := r.send(frame.ChannelRecord, 1, 8)
		require.Equal(t, relay.CodeNotHere, refusal)

		time.Sleep(missingTTL)
		r.send(frame.ChannelRecord, 1, 8)
		r.answer(t, 0, 0)
		require.Len(t, r.client.offered, 1, "an answer to an earlier lookup is ignored")
		r.answer(t, 1, flagHolds)
		link, _ := r.send(frame.ChannelRecord, 1, 8)
		require.Same(t, &r.link, link)

		link, _ = r.send(frame.ChannelOpen, 1, 1280)
		require.Nil(t, link)
		link, _ = r.send(frame.ChannelRecord, 1, 8)
		require.NotNil(t, link, "records do not wait for the lookup of an OPEN")
		r.net.Do(func() { r.Unreachable(meshtest.Key(1), time.Now()) })
		require.Len(t, r.client.offered, 2)
	})
}

func FuzzQuery(f *testing.F) {
	f.Add([]byte{})
	f.Add((&query{7, lookupKey{target{meshtest.Key(1), relay.Endpoint{2}}, true}}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		q, _, err := decodeQuery(b)
		require.Equal(t, len(b) != querySize, err != nil)
		if err == nil {
			require.Equal(t, append(b[:querySize-1:querySize-1], b[querySize-1]&flagOpen), q.append(nil))
		}
	})
}
