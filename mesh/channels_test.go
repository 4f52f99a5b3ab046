package mesh

import (
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/mesh/internal/channels"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

const service = 100 // the endpoint that OPEN is sent to

// An end is a session that has bound an endpoint, from which it sends channel frames.
type end struct {
	*client
	endpoint byte
}

// bind binds the endpoints, and returns an end for the first.
func (c *client) bind(endpoints ...byte) end {
	c.t.Helper()
	for _, e := range endpoints {
		c.request(`"t":"bind","endpoint":"%x"`, [16]byte{e})
		require.Contains(c.t, c.response(), `"ok":true`)
	}
	return end{c, endpoints[0]}
}

func (n *node) secondary(id *crypto.Identity) *client {
	return n.connectWith(&brepclient.ClientOptions{Identity: id, Secondary: true}, false)
}

// channelPeer links with a fake relay that claims to carry channels.
func (n *node) channelPeer(id *crypto.Identity) *rogue {
	defer synctest.Wait()
	return n.rogueWith(id, handshake.FeatureDurable)
}

// channelFrame returns a frame whose body begins with n.
func channelFrame(kind frame.ChannelKind, from *crypto.Identity, source byte, to *crypto.Identity, target byte, n, size int) *frame.Brep {
	c := frame.Channel{Recipient: to.Public(), To: [16]byte{target}, From: [16]byte{source}, Kind: kind, Body: make([]byte, size)}
	binary.BigEndian.PutUint32(c.Body, uint32(n))
	return &frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Sender: from.Public(), Payload: c.Append(nil)}
}

func (e end) put(f *frame.Brep) *frame.Brep {
	e.send(f.Type, f.ID, f.Flags, f.Payload)
	return f
}

func (e end) open(to *crypto.Identity) *frame.Brep {
	return e.put(channelFrame(frame.ChannelOpen, e.id, e.endpoint, to, service, 0, 1280))
}

func (e end) record(to end, n, size int) *frame.Brep {
	return e.put(channelFrame(frame.ChannelRecord, e.id, e.endpoint, to.id, to.endpoint, n, size))
}

// gets checks that f arrives without any time passing.
func (e end) gets(f *frame.Brep) {
	e.t.Helper()
	start := time.Now()
	require.Equal(e.t, *f, e.next())
	require.Zero(e.t, time.Since(start))
}

// bounceOf returns the BOUNCE for f.
func bounceOf(f *frame.Brep, code frame.Code) *frame.Brep {
	c, _ := frame.DecodeChannel(f.Payload)
	b := c.Bounce(f.Sender, code)
	return &frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Sender: c.Recipient, Payload: b.Append(nil)}
}

// converse sends a burst of records from a to b, and one back.
func converse(a, b end) {
	a.t.Helper()
	var sent []*frame.Brep
	for i := range 20 {
		sent = append(sent, a.record(b, i, 8+3000*i))
	}
	for _, f := range sent {
		b.gets(f)
	}
	a.gets(b.record(a, 0, 8))
}

func TestChannelsBetweenSecondarySessions(t *testing.T) {
	testenv.Medium(t)
	for _, primariesAt := range []string{"nowhere", "a", "b", "c"} {
		t.Run(primariesAt, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				nodes := map[string]*node{"a": w.start("a", "bc"), "b": w.start("b", "c"), "c": w.start("c", "")}
				settle()
				ann, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
				var primary *client
				if n := nodes[primariesAt]; n != nil {
					n.attach(ann)
					primary = n.attach(bob)
				}
				listener := nodes["b"].secondary(bob).bind(1, service)
				for i, at := range []string{"a", "a", "c"} {
					dialer := nodes[at].secondary(ann).bind(byte(2 + i))
					listener.gets(dialer.open(bob))
					converse(listener, dialer)
					converse(dialer, listener)
				}
				synctest.Wait()
				for _, n := range nodes {
					require.Zero(t, n.stored())
					require.Zero(t, n.srv.Stats().Held)
					require.Zero(t, n.mesh.Stats().Carried, "nothing has entered a window")
				}
				if primary != nil {
					nodes["a"].attach(testenv.NumberedIdentity(3)).text(bob, "a letter")
					require.Equal(t, []string{"a letter"}, primary.hears(time.Second))
				}
				require.Empty(t, listener.hears(time.Minute))
				w.balanced()
			})
		})
	}
}

func TestChannelsSurviveRestartsAndMoves(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b, c := w.start("a", "bc"), w.start("b", "ac"), w.start("c", "ab")
		settle()
		ann, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		dialer, listener := a.secondary(ann).bind(1), b.secondary(bob).bind(2, service)
		listener.gets(dialer.open(bob))
		converse(listener, dialer)

		b.kill()
		synctest.Wait()
		dialer.gets(bounceOf(dialer.record(listener, 0, 8), frame.CodeNotHere))
		b.run("ac")
		settle()
		listener = b.secondary(bob).bind(2, service)
		converse(listener, dialer)

		a.kill()
		a.run("bc")
		settle()
		dialer = a.secondary(ann).bind(1)
		converse(dialer, listener)

		// The listener moves, and the dialer speaks first: only the frame to the old relay is lost.
		listener.close()
		listener = c.secondary(bob).bind(2, service)
		listener.gets(dialer.open(bob))
		dialer.gets(bounceOf(dialer.record(listener, 0, 8), frame.CodeNotHere))
		converse(dialer, listener)

		// The dialer moves and speaks first, while its old session lingers.
		dialer = b.secondary(ann).bind(1)
		converse(dialer, listener)
		w.balanced()
	})
}

func TestChannelRefusalsCrossLinks(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		bob := testenv.NumberedIdentity(2)
		dialer := a.secondary(testenv.NumberedIdentity(1)).bind(1)
		dialer.gets(bounceOf(dialer.open(bob), frame.CodeNotHere))
		listener := b.attach(bob).bind(2)
		dialer.gets(bounceOf(dialer.open(bob), frame.CodeNotHere))
		listener.bind(service)
		listener.gets(dialer.open(bob))

		own := dialer.record(listener, 0, 8)
		listener.gets(own)
		dialer.gets(listener.put(bounceOf(own, frame.CodeNotHere)))
		dialer.put(channelFrame(frame.ChannelBounce, dialer.id, 1, bob, 77, 0, 8))
		require.Empty(t, dialer.hears(time.Minute), "a BOUNCE is not bounced")

		listener.request(`"t":"block","key":%q`, dialer.id.Public())
		require.Contains(t, listener.response(), `"ok":true`)
		dialer.gets(bounceOf(dialer.open(bob), frame.CodeDenied))

		a.mesh.exec.Lock()
		a.setLookupBudget(0)
		a.mesh.exec.Unlock()
		dialer.gets(bounceOf(dialer.open(bob), frame.CodeOverloaded))
		require.Empty(t, listener.hears(0))
		w.balanced()
	})
}

func TestChannelPolicyAtTheOtherRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		a.srv.Policy.Send = func(context.Context, relay.SendInfo) error { return &relay.Refusal{Code: relay.CodeQuota} }
		r, bob := a.channelPeer(testenv.NumberedIdentity(151)), a.login(testenv.NumberedIdentity(2)).bind(2)
		f := channelFrame(frame.ChannelRecord, testenv.NumberedIdentity(1), 1, bob.id, 2, 0, 8)
		r.write(f)
		require.Equal(t, *bounceOf(f, frame.CodeQuota), r.gets(frame.TypeSealed))
		require.Empty(t, bob.hears(0))
	})
}

func TestChannelToAnUnlinkedRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "c"), w.start("b", "c")
		w.start("c", "")
		settle()
		dialer, listener := a.secondary(testenv.NumberedIdentity(1)).bind(1), b.attach(testenv.NumberedIdentity(2)).bind(2, service)
		synctest.Wait()
		w.cut(func(from, to string) bool { return from != "c" && to != "c" })
		synctest.Wait()
		require.Equal(t, "c", a.linkedWith())
		a.mesh.exec.Lock()
		a.parts().net.Dialer.HoldOff(b.id.Public(), time.Time{}) // no backoff after the cut
		a.mesh.exec.Unlock()
		listener.gets(dialer.open(listener.id))
		converse(listener, dialer)
	})
}

// claim answers the next ENDPOINT_QUERY with yes.
func (r *rogue) claim() {
	answer := r.gets(frame.TypeEndpointQuery).Payload
	answer[len(answer)-1] |= 2
	r.say(frame.TypeEndpointAnswer, answer)
	synctest.Wait()
}

func TestChannelsPassTheWindowOfALink(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, bob := w.start("a", ""), testenv.NumberedIdentity(2)
		r, dialer := a.channelPeer(testenv.NumberedIdentity(151)), a.login(testenv.NumberedIdentity(1)).bind(1)
		r.here(bob)
		key := bob.Public()
		for i := range peering.WindowMessages + 10 { // none gets a receipt
			dialer.send(frame.TypeData, [16]byte{1, byte(i), byte(i >> 8)}, 0, key[:])
		}
		time.Sleep(time.Second)
		require.EqualValues(t, peering.WindowMessages, a.mesh.Stats().Carried)
		start := time.Now()
		f := dialer.open(bob)
		r.claim()
		require.Equal(t, *f, r.gets(frame.TypeSealed))
		require.Zero(t, time.Since(start))
	})
}

func TestAttachedListenerIsPreferred(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, bob := w.start("a", ""), testenv.NumberedIdentity(2)
		other, home := a.channelPeer(testenv.NumberedIdentity(151)), a.channelPeer(testenv.NumberedIdentity(152))
		home.here(bob)
		dialer := a.login(testenv.NumberedIdentity(1)).bind(1)
		forged := channelFrame(frame.ChannelRecord, bob, service, dialer.id, 1, 0, 8)
		other.write(forged)
		dialer.gets(forged)

		f := dialer.open(bob)
		other.claim()
		home.claim()
		require.Equal(t, *f, home.gets(frame.TypeSealed))
		other.silent(frame.TypeSealed, time.Second)

		start := time.Now()
		dialer.open(bob)
		other.claim()
		other.gets(frame.TypeSealed)
		require.Equal(t, channels.HomeTimeout, time.Since(start), "home has not answered")

		start = time.Now()
		f = dialer.open(bob)
		require.Equal(t, *bounceOf(f, frame.CodeNotHere), dialer.next())
		require.Equal(t, channels.LookupTimeout, time.Since(start), "nobody has answered")
	})
}

func TestChannelAllocationsAcrossALink(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector allocates")
	}
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		connect := func(n *node, id *crypto.Identity) transport.Conn {
			conn, err := n.net.Dial(t.Context())
			require.NoError(t, err)
			c, err := brepclient.Connect(t.Context(), conn, &brepclient.ClientOptions{Identity: id})
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() })
			bind := []byte(`{"t":"bind","endpoint":"01000000000000000000000000000000","req":1}`)
			require.NoError(t, c.Send(t.Context(), &frame.Brep{Type: frame.TypeRequest, Sender: id.Public(), Payload: bind}))
			_, err = c.Receive()
			require.NoError(t, err)
			return conn
		}
		ann, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		from, to := connect(b, ann), connect(a, bob) // the end of the line at a is no TryWriter
		msgs := [][]byte{channelFrame(frame.ChannelRecord, ann, 1, bob, 1, 0, 1000).Append(nil)}
		run := func() {
			_, _ = from.Write(transport.Binary, msgs)
			if _, data, err := to.Read(); err != nil || len(data) != len(msgs[0]) {
				t.Fatal(len(data), err)
			}
		}
		for range 100 {
			run()
		}
		require.Zero(t, testing.AllocsPerRun(1000, run))
	})
}

func TestChannelFrameInFetchedMailIsDropped(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, bob := w.start("a", ""), testenv.NumberedIdentity(2)
		r, ann := a.rogue(testenv.NumberedIdentity(151)), a.attach(testenv.NumberedIdentity(1)).bind(1)
		f := channelFrame(frame.ChannelRecord, bob, 2, ann.id, 1, 0, 8)
		f.ID, f.Flags = textID("letter"), frame.FlagStore

		key := ann.id.Public()
		r.say(frame.TypeMail, key[:])
		r.gets(frame.TypeFetch)
		r.say(frame.TypeEntry, (&linkframe.Entry{Number: 1, Frame: f.Append(nil)}).Append(nil))
		r.gets(frame.TypeDone)
		require.Empty(t, ann.hears(time.Second))
		require.Zero(t, a.stored())
	})
}
