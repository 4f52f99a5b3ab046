package brep

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

const (
	fullBody   = frame.MaxChannelPayload - frame.ChannelHeaderSize
	smallBody  = 8
	homeOfPeer = 0xEE // the endpoint that records come from
)

func (r *rig) secondary(id *crypto.Identity) *peer {
	conn := &tap{Conn: optionConn{r.dial(), frame.FlagLoginSecondary}}
	c, err := brepclient.Connect(r.t.Context(), conn, &brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	return &peer{Client: c, t: r.t, id: id, raw: conn}
}

func endpointRequest(verb string, e byte) string {
	return fmt.Sprintf(`{"t":%q,"endpoint":"%x","req":1}`, verb, [16]byte{e})
}

func (p *peer) binds(verb string, e byte) {
	p.t.Helper()
	require.Contains(p.t, p.ask(endpointRequest(verb, e)), `"ok":true`)
}

// record returns a RECORD for the endpoint e of to. Its body begins with n.
func (p *peer) record(to *crypto.Identity, e byte, n, size int) *frame.Brep {
	c := frame.Channel{
		Recipient: to.Public(), To: [16]byte{e}, From: [16]byte{homeOfPeer},
		Kind: frame.ChannelRecord, ID: [16]byte{7}, Body: make([]byte, size),
	}
	binary.BigEndian.PutUint32(c.Body, uint32(n))
	f := p.frame(frame.TypeSealed, c.Append(nil))
	f.Flags = frame.FlagEphemeral
	return f
}

func recordNumber(t testing.TB, f frame.Brep) int {
	t.Helper()
	c, err := frame.DecodeChannel(f.Payload)
	require.NoError(t, err, "%+v", f)
	require.Equal(t, frame.ChannelRecord, c.Kind)
	return int(binary.BigEndian.Uint32(c.Body))
}

// bounces sends f, a result of record, and expects its BOUNCE.
func (p *peer) bounces(f *frame.Brep, code frame.Code) {
	p.t.Helper()
	p.send(f)
	c, err := frame.DecodeChannel(f.Payload[:frame.ChannelHeaderSize+smallBody])
	require.NoError(p.t, err)
	b := c.Bounce(p.id.Public(), code)
	require.Equal(p.t, frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Sender: c.Recipient, Payload: b.Append(nil)}, p.took())
}

func requireNothingHeld(t *testing.T, r *rig) {
	t.Helper()
	synctest.Wait()
	stored, _, err := r.server.Inbox.Totals(t.Context())
	require.NoError(t, err)
	require.Zero(t, stored)
	require.Zero(t, r.server.Stats().Held)
	requireBalance(t, r.server)
}

func TestChannelFramesIgnoreFlagsAndID(t *testing.T) {
	bubble(t, func(r *rig) { withInbox(r); r.SealedOnly = true }, func(t *testing.T, r *rig) {
		alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		observer := r.secondary(bob.id)
		require.Contains(t, bob.ask(`{"t":"capabilities","req":1}`), `"channels"`)
		observer.send(observer.sealed(alice.id, 1, 0, "so that it gets copies from alice"))
		alice.acks(alice.took())
		bob.binds("bind", 1)

		for _, flags := range []uint8{0, 0, frame.FlagReceipt | frame.FlagStore, frame.FlagsReply, 0xFF} {
			bob.nothing()
			alice.send(withID(alice.record(bob.id, 1, 5, smallBody), 9, flags))
			require.Equal(t, *alice.record(bob.id, 1, 5, smallBody), bob.took())
		}
		alice.nothing()
		observer.nothing()
		bob.leave()
		alice.bounces(withID(alice.record(bob.id, 1, 5, smallBody), 9, frame.FlagStore), frame.CodeNotHere)
		requireNothingHeld(t, r)
		require.EqualValues(t, 1+5, r.server.Stats().Delivered)
		require.EqualValues(t, 1, r.server.Stats().Refused)
	})
}

func TestNewestBindingWins(t *testing.T) {
	bubble(t, withInbox, func(t *testing.T, r *rig) {
		alice, bob := r.secondary(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		first, second, third := r.login(bob, formExtended), r.secondary(bob), r.secondary(bob)
		reaches := func(p *peer, e byte) {
			t.Helper()
			alice.send(alice.record(bob, e, 1, smallBody))
			require.Equal(t, 1, recordNumber(t, p.took()))
		}
		first.binds("bind", 1)
		first.binds("bind", 2)
		second.binds("bind", 1)
		third.binds("bind", 1)
		alice.binds("bind", 1) // another key's
		reaches(third, 1)
		reaches(first, 2)
		third.leave()
		reaches(second, 1)
		first.binds("bind", 1)
		reaches(first, 1)
		first.binds("unbind", 1)
		first.binds("unbind", 1)
		reaches(second, 1)
		second.binds("unbind", 1)
		alice.bounces(alice.record(bob, 1, 1, smallBody), frame.CodeNotHere)
		first.nothing()
		second.nothing()

		r.login(bob, formExtended) // replaces the first
		alice.bounces(alice.record(bob, 2, 1, smallBody), frame.CodeNotHere)
	})
}

func TestBindRefusals(t *testing.T) {
	bubble(t, func(r *rig) { r.server.Limits.Endpoints = 2 }, func(t *testing.T, r *rig) {
		p := r.login(testenv.NumberedIdentity(1), formExtended)
		for _, bad := range []string{`1`, `""`, `"00"`, `"` + strings.Repeat("x", 32) + `"`, `"` + strings.Repeat("0", 34) + `"`} {
			denied(t, frame.CodeMalformed, p.ask(`{"t":"bind","endpoint":`+bad+`,"req":1}`))
			denied(t, frame.CodeMalformed, p.ask(`{"t":"unbind","endpoint":`+bad+`,"req":1}`))
		}
		p.binds("bind", 1)
		p.binds("bind", 2)
		denied(t, frame.CodeQuota, p.ask(endpointRequest("bind", 3)))
		p.binds("bind", 2)
		p.binds("unbind", 1)
		p.binds("bind", 3)
	})
}

func TestChannelRefusals(t *testing.T) {
	policy := func(r *rig) {
		withInbox(r)
		r.server.Policy.Send = func(_ context.Context, info relay.SendInfo) error {
			if info.Size > 1000 && info.Size < 2000 {
				return &relay.Refusal{Code: relay.CodeQuota}
			}
			return nil
		}
	}
	bubble(t, policy, func(t *testing.T, r *rig) {
		alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		bob.binds("bind", 1)
		alice.bounces(alice.record(bob.id, 1, 0, 1500), frame.CodeQuota)
		alice.bounces(alice.record(bob.id, 1, 0, fullBody+1), frame.CodeTooLarge)
		require.Contains(t, bob.ask(fmt.Sprintf(`{"t":"block","key":%q,"req":1}`, alice.id.Public())), `"ok":true`)
		alice.bounces(alice.record(bob.id, 1, 0, smallBody), frame.CodeDenied)

		for _, to := range []*crypto.Identity{bob.id, testenv.NumberedIdentity(3)} {
			bounce := alice.record(to, 1, 0, smallBody)
			bounce.Payload[65] = byte(frame.ChannelBounce)
			alice.send(bounce)
			alice.nothing()
		}
		bob.nothing()
		requireNothingHeld(t, r)

		bob.send(bob.record(alice.id, 1, 0, 6))
		require.Equal(t, frame.CodeMalformed, bob.error().Code)
		_, err := bob.closed()
		requireRelayError(t, err, frame.CodeMalformed)
		forged := alice.record(bob.id, 1, 0, smallBody)
		forged.Sender = testenv.NumberedIdentity(3).Public()
		alice.put(transport.Binary, forged.Append(nil))
		require.Equal(t, frame.CodeSpoofedSender, alice.error().Code)
		_, err = alice.closed()
		requireRelayError(t, err, frame.CodeSpoofedSender)
	})
}

func TestUnreadBouncesDoNotCloseTheSender(t *testing.T) {
	limits := func(r *rig) { unmetered(r); r.server.Limits.EndpointBytes = 1 << 20 }
	bubble(t, limits, func(t *testing.T, r *rig) {
		alice := r.login(testenv.NumberedIdentity(1), formExtended)
		const sent = 10_000
		f := alice.record(testenv.NumberedIdentity(2), 1, 0, smallBody)
		for range sent {
			alice.send(f)
		}
		alice.send(alice.frame(frame.TypePing, make([]byte, pingSize)))
		synctest.Wait()
		bounces := 0
		for alice.took().Type != frame.TypePong {
			bounces++
		}
		require.Positive(t, bounces)
		require.Less(t, bounces, sent)
		requireNothingHeld(t, r)
	})
}

func TestChannelsPassUnreadLetters(t *testing.T) {
	for _, name := range []string{"window", "backlog"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, unmetered, func(t *testing.T, r *rig) {
				alice, id := r.login(testenv.NumberedIdentity(1), formExtended), testenv.NumberedIdentity(2)
				const letters, window = 300, 256
				var bob *peer
				if name == "window" {
					bob = r.login(id, formExtended)
				}
				for i := range letters {
					f := alice.sealed(id, 1, 0, "")
					binary.BigEndian.PutUint32(f.ID[:], uint32(i))
					alice.send(f)
				}
				synctest.Wait()
				if bob == nil {
					bob = r.login(id, formExtended)
				}
				var unread []frame.Brep
				for range window {
					unread = append(unread, bob.took())
				}
				bob.binds("bind", 1)
				for i := range 100 {
					alice.send(alice.record(id, 1, i, fullBody))
					require.Equal(t, i, recordNumber(t, bob.took()))
				}
				bob.nothing()
				bob.acks(unread...)
				for i := window; i < letters; i++ {
					f := bob.took()
					require.EqualValues(t, i, binary.BigEndian.Uint32(f.ID[:]))
					bob.acks(f)
				}
				requireNothingHeld(t, r)
			})
		})
	}
}

func TestChannelQueueIsFair(t *testing.T) {
	bubble(t, unmetered, func(t *testing.T, r *rig) {
		heavy, light := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		bob := r.login(testenv.NumberedIdentity(3), formExtended)
		bob.binds("bind", 1)
		const flood, few = 160, 3 // the flood has 10 MiB
		for i := range flood {
			heavy.send(heavy.record(bob.id, 1, i, fullBody))
		}
		synctest.Wait()
		st := r.server.Stats()
		require.InDelta(t, 8<<20/frame.MaxChannelPayload, st.Held, 2)
		inPipe := int(st.Delivered)

		for i := range few {
			light.send(light.record(bob.id, 1, i, fullBody))
		}
		light.data(bob.id, "a letter")
		synctest.Wait()
		st = r.server.Stats()
		next := make(map[crypto.PublicKey]int)
		for position := range flood + few + 1 - int(st.Dropped) {
			f := bob.next()
			if f.Sender == light.id.Public() {
				require.LessOrEqual(t, position, inPipe+2*few+2, "senders take turns")
			}
			if f.IsChannel() {
				require.Equal(t, next[f.Sender], recordNumber(t, f), "only the newest are dropped")
				next[f.Sender]++
			} else {
				stored, _, _ := r.server.Inbox.Totals(t.Context())
				require.Zero(t, stored, "the letter did not spill")
				bob.Ack(&f)
			}
		}
		require.Equal(t, few, next[light.id.Public()])
		require.EqualValues(t, flood-next[heavy.id.Public()], st.DroppedBy["slow"])
		heavy.nothing()
		requireNothingHeld(t, r)
	})
}

func TestChannelFramesEndWithTheSession(t *testing.T) {
	bubble(t, unmetered, func(t *testing.T, r *rig) {
		alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		bob.binds("bind", 1)
		for i := range 40 {
			alice.send(alice.record(bob.id, 1, i, fullBody))
		}
		bob.leave()
		requireNothingHeld(t, r)
		require.Positive(t, r.server.Stats().DroppedBy["gone"])
		r.login(bob.id, formExtended).nothing()
	})
}

func TestChannelAllocations(t *testing.T) {
	skipUnderRace(t)
	l := newLane(t, formExtended, formExtended, 0, 0)
	require.NoError(t, l.receiver.port.Bind(relay.Endpoint{1}))
	for _, size := range []int{128, fullBody} {
		l.encoded = l.from.record(l.to.id, 1, 0, size).Append(nil)
		for range 100 {
			l.run(t)
		}
		require.Zero(t, testing.AllocsPerRun(1000, func() { l.run(t) }), "bodies of %d bytes", size)
	}
}
