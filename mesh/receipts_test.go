package mesh

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/transport"
)

// A deafConn loses what it reads while deaf is set.
type deafConn struct {
	transport.Conn
	deaf *atomic.Bool
}

func (c deafConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, data, err := c.Conn.Read()
		if err != nil || !c.deaf.Load() {
			return kind, data, err
		}
	}
}

func TestReadReceiptOutlastsItsLink(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		var deaf atomic.Bool
		b := w.start("b", "")
		a := w.start("a", "b", func(c *Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error) {
				conn, err := dial(ctx, address, d)
				return deafConn{conn, &deaf}, err
			}
		})
		settle()
		alice, bob := a.attach(testenv.NumberedIdentity(1)), b.attach(testenv.NumberedIdentity(2))
		bob.mute.Store(true)
		synctest.Wait()
		alice.text(bob.id, "one")
		f := bob.next()
		require.Equal(t, []string{"one:1"}, alice.hears(time.Second))
		deaf.Store(true)
		bob.conn.Ack(&f)
		require.Empty(t, alice.hears(time.Second))
		w.cut(func(_, _ string) bool { return true })
		deaf.Store(false)
		assert.Equal(t, []string{"one:3"}, alice.hears(time.Minute))
	})
}

func TestLateReceipts(t *testing.T) {
	testenv.Long(t)
	for _, event := range []string{"an hour passes", "relay restarts", "sender moves", "partition"} {
		t.Run(event, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, b, c := w.start("a", "bc"), w.start("b", "c"), w.start("c", "")
				settle()
				alice, bob := a.login(testenv.NumberedIdentity(1)), b.attach(testenv.NumberedIdentity(2))
				bob.mute.Store(true)
				synctest.Wait()
				alice.text(bob.id, "one")
				require.Equal(t, []string{"one:1", "one:2"}, alice.hears(time.Minute))
				bob.close()
				switch event {
				case "an hour passes":
					time.Sleep(time.Hour)
				case "relay restarts":
					alice = a.attach(alice.id)
					b.kill()
					b.run("c")
				case "sender moves":
					alice.close()
					alice = c.attach(alice.id)
				case "partition":
					w.part("a")
				}
				time.Sleep(2 * time.Minute)
				require.Equal(t, []string{"one"}, b.attach(bob.id).hears(time.Second))
				w.part("")
				assert.Equal(t, []string{"one:3"}, alice.hears(5*time.Minute))
			})
		})
	}
}

func TestUnsignedReceiptFromStranger(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, alice := a.rogue(testenv.NumberedIdentity(151)), a.attach(testenv.NumberedIdentity(1))
		for status := frame.ReceiptHandedOver; status <= frame.ReceiptExpired; status++ {
			forged := frame.Receipt{ID: [16]byte{byte(status)}, Status: status, Recipient: testenv.NumberedIdentity(2).Public()}
			r.say(frame.TypeReceipt, (&linkframe.LinkReceipt{Sender: alice.id.Public(), Receipt: forged}).Append(nil))
		}
		assert.Empty(t, alice.hears(time.Second))
	})
}

// A forgery that expires is reported to its own relay only, under the message's id.
func TestExpiryOfForgery(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		honest, evil, bob := a.rogue(testenv.NumberedIdentity(151)), a.rogue(testenv.NumberedIdentity(152)), a.attach(testenv.NumberedIdentity(2))
		bob.mute.Store(true)
		forged := dataFrame(testenv.NumberedIdentity(1), bob.id, "forged")
		evil.say(frame.TypeMail, forged.Payload[:32])
		evil.say(frame.TypeEntry, (&linkframe.Entry{Number: 1, Expires: time.Now().Add(time.Minute), Frame: forged.Append(nil)}).Append(nil))
		synctest.Wait()
		honest.handOver(dataFrame(testenv.NumberedIdentity(1), bob.id, "genuine"))
		bob.close()

		r, err := linkframe.DecodeLinkReceipt(evil.gets(frame.TypeReceipt).Payload)
		require.NoError(t, err)
		assert.Equal(t, frame.ReceiptExpired, r.Status)
		assert.Equal(t, forged.ID, r.ID)
		honest.silent(frame.TypeReceipt, time.Second)
		assert.Equal(t, []string{"genuine"}, a.attach(bob.id).hears(time.Second))
		assert.Len(t, honest.readers(), 1)
	})
}
