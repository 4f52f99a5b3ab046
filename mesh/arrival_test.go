package mesh

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

// dataFrame returns a message with the id "id" that asks for receipts.
func dataFrame(from, to *crypto.Identity, text string) *frame.Brep {
	key := to.Public()
	return &frame.Brep{Type: frame.TypeData, ID: textID("id"), Sender: from.Public(), Flags: frame.FlagReceipt, Payload: append(key[:], text...)}
}

// forward sends f as a live message.
func (r *rogue) forward(f *frame.Brep) {
	r.write(f)
	synctest.Wait()
}

// handOver sends f as stored mail.
func (r *rogue) handOver(f *frame.Brep) {
	r.say(frame.TypeMail, f.Payload[:32])
	r.say(frame.TypeEntry, (&linkframe.Entry{Number: 1, Frame: f.Append(nil)}).Append(nil))
	synctest.Wait()
}

// readers returns the recipients in the read receipts that arrive within a second.
func (r *rogue) readers() (keys []crypto.PublicKey) {
	time.Sleep(time.Second)
	synctest.Wait()
	for len(r.in) > 0 {
		if f := <-r.in; f.Type == frame.TypeReceipt {
			lr, err := linkframe.DecodeLinkReceipt(f.Payload)
			require.NoError(r.t, err)
			if lr.Status == frame.ReceiptAcknowledged {
				keys = append(keys, lr.Recipient)
			}
		}
	}
	return keys
}

// A relay that reuses the sender and id of a message does not divert its receipts.
func TestReceiptsNotDiverted(t *testing.T) {
	alice, bob, accomplice, absent := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3), testenv.NumberedIdentity(4)
	genuine := dataFrame(alice, bob, "genuine")
	retyped := *genuine
	retyped.Type = frame.TypeSignedData
	for name, c := range map[string]struct {
		send  func(*rogue, *frame.Brep)
		frame *frame.Brep
		first bool
	}{
		"other content":       {(*rogue).forward, dataFrame(alice, bob, "forged"), false},
		"as mail":             {(*rogue).handOver, dataFrame(alice, bob, "forged"), false},
		"to an accomplice":    {(*rogue).forward, dataFrame(alice, accomplice, "forged"), false},
		"refused":             {(*rogue).forward, dataFrame(alice, absent, "forged"), false},
		"a copy, first":       {(*rogue).forward, genuine, true},
		"another type, first": {(*rogue).forward, &retyped, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a := w.start("a", "")
				honest, evil := a.rogue(testenv.NumberedIdentity(151)), a.rogue(testenv.NumberedIdentity(152))
				a.attach(accomplice)
				reader := a.attach(bob)
				reader.mute.Store(true)
				if c.first {
					c.send(evil, c.frame)
				}
				honest.forward(genuine)
				if !c.first {
					c.send(evil, c.frame)
				}
				assert.Contains(t, reader.hears(time.Second), "genuine")
				reader.conn.Ack(genuine)
				assert.Equal(t, []crypto.PublicKey{bob.Public()}, honest.readers())
			})
		})
	}
}

// A sender may take RECEIPT 1 for the result, so a repeat must not get it while the other relay can still refuse the message.
func TestRepeatWaitsForTheMessageInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, alice, bob := a.rogue(testenv.NumberedIdentity(151)), a.login(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		r.here(bob)
		alice.sealed(bob, "job")
		first := r.gets(frame.TypeSealed)
		again := first
		again.Flags = frame.FlagReceipt
		again.Signature[0]++ // a repeat with an idempotency key is sealed anew
		require.NoError(t, alice.conn.Send(t.Context(), &again))
		require.Empty(t, alice.hears(time.Second))

		r.receipt(&first, frame.ReceiptRefused, frame.CodeInternal)
		repeat := r.gets(frame.TypeSealed)
		r.receipt(&repeat, frame.ReceiptHandedOver, 0)
		assert.Contains(t, alice.hears(time.Second), "job:1")
		w.balanced()
	})
}

// A relay that repeats a message, having missed its receipts, learns that it was read.
func TestRepeatGetsReceipt(t *testing.T) {
	for name, repeat := range map[string]func(*rogue, *frame.Brep){"live": (*rogue).forward, "as mail": (*rogue).handOver} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a := w.start("a", "")
				r, bob := a.rogue(testenv.NumberedIdentity(151)), a.attach(testenv.NumberedIdentity(2))
				f := dataFrame(testenv.NumberedIdentity(1), bob.id, "one")
				r.forward(f)
				require.Len(t, r.readers(), 1)
				repeat(r, f)
				assert.Len(t, r.readers(), 1)
				assert.Equal(t, []string{"one"}, bob.hears(time.Second))
			})
		})
	}
}

// DONE makes the holder delete its copy, so a copy in a session's memory is not enough.
func TestDoneOnlyWhenStored(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, bob := a.rogue(testenv.NumberedIdentity(151)), a.attach(testenv.NumberedIdentity(2))
		bob.mute.Store(true)
		f := dataFrame(testenv.NumberedIdentity(1), bob.id, "one")
		r.forward(f)
		r.handOver(f)
		r.gets(frame.TypeDone)
		assert.Equal(t, 1, a.stored())
		for range bob.hears(time.Second) {
			bob.conn.Ack(f)
		}
		assert.Len(t, r.readers(), 1)
		assert.Zero(t, a.stored())
		w.balanced()
	})
}

// Receipts find their way back when the link that the message came over is gone.
func TestReceiptWithoutLink(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		alice, bob := a.attach(testenv.NumberedIdentity(1)), b.attach(testenv.NumberedIdentity(2))
		bob.mute.Store(true)
		synctest.Wait()
		alice.text(bob.id, "one")
		f := bob.next()
		require.Equal(t, []string{"one:1"}, alice.hears(peering.Tick+peering.Tick/10)) // between two attempts to reconnect
		w.cut(func(_, _ string) bool { return true })
		synctest.Wait()
		bob.conn.Ack(&f)
		assert.Equal(t, []string{"one:3"}, alice.hears(time.Minute))
	})
}

// A forgery with the sender and id of a message keeps it neither out of the inbox nor from the
// application.
func TestForgeryDoesNotShadow(t *testing.T) {
	alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
	key, err := bob.Public().SealKey()
	require.NoError(t, err)
	sealed := *dataFrame(alice, bob, "")
	sealed.Type = frame.TypeSealed
	sealed.Payload, sealed.Signature, err = crypto.Seal(alice, key, sealed.ID, crypto.Content{Type: crypto.Text, Data: []byte("genuine")})
	require.NoError(t, err)
	tampered := sealed
	tampered.Payload = append(bytes.Clone(sealed.Payload), 0)

	for way, send := range map[string]func(*rogue, *frame.Brep){"live": (*rogue).forward, "as mail": (*rogue).handOver} {
		for name, c := range map[string]struct{ forged, genuine *frame.Brep }{
			"clear for clear":     {dataFrame(alice, bob, "forged"), dataFrame(alice, bob, "genuine")},
			"clear for sealed":    {dataFrame(alice, bob, "forged"), &sealed},
			"tampered for sealed": {&tampered, &sealed},
		} {
			t.Run(way+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world) {
					a := w.start("a", "")
					honest, evil, session := a.rogue(testenv.NumberedIdentity(151)), a.rogue(testenv.NumberedIdentity(152)), a.attach(bob)
					session.mute.Store(true)
					send(evil, c.forged)
					send(honest, c.genuine)
					time.Sleep(2 * handoff.RecentTTL)
					send(honest, c.genuine) // a real duplicate
					session.close()
					require.Equal(t, 2, a.stored())

					a.stop()
					a.run("")
					reader := a.user(bob, func(c *relayclient.Config) { c.AcceptUnsealed = true })
					if c.forged.Type == frame.TypeData {
						require.Equal(t, "forged", letter(t, reader))
					}
					require.Equal(t, "genuine", letter(t, reader))
					settle()
					assert.Zero(t, a.stored())
				})
			})
		}
	}
}
