package mesh

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

const year = 365 * 24 * time.Hour

// The recipient has no store, so it finds the letter's key only by the letter's time.
func TestLetterThatHasWaitedForAYearOpensAtAnotherRelay(t *testing.T) {
	for name, dials := range map[string]string{"the holder accepts": "a", "the holder dials": ""} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, bob := w.start("a", ""), testenv.NumberedIdentity(2)
				require.NoError(t, a.user(bob).Close()) // it has published its card
				ann, sent := a.user(testenv.NumberedIdentity(1)), time.Now()
				_, err := ann.Send(t.Context(), bob.Public(), relayclient.Text("hello"))
				require.NoError(t, err)
				require.NoError(t, ann.Close())
				a.stop()
				time.Sleep(year)
				if dials == "" {
					a.run("b")
				} else {
					a.run("")
				}
				b := w.start("b", dials)
				settle()

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				var times []time.Time
				_ = b.user(bob).Handle(ctx, func(_ context.Context, l *relayclient.Letter) error {
					assert.Equal(t, "hello", l.Text())
					times = append(times, l.Time)
					return nil
				})
				require.Len(t, times, 1)
				assert.WithinDuration(t, sent, times[0], time.Millisecond)
				assert.False(t, a.srv.Waiting(locate.AddressOf(bob.Public())))
			})
		})
	}
}

func TestTimeOfMovedMailAppliesToOneEntryAndIsNotInTheFuture(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		bob := testenv.NumberedIdentity(2)
		key := bob.Public()
		a.user(bob) // it attaches, and acknowledges nothing
		settle()
		r := a.rogue(testenv.NumberedIdentity(152))
		r.say(frame.TypeMail, key[:])
		r.gets(frame.TypeFetch)
		now := time.Now()
		for i, accepted := range []time.Time{now.Add(-year), {}, now.Add(year)} {
			if !accepted.IsZero() {
				r.say(frame.TypeWaited, binary.BigEndian.AppendUint64(nil, uint64(accepted.UnixMilli())))
			}
			inner := frame.Brep{Type: frame.TypeData, ID: [16]byte{byte(i + 1)}, Sender: crypto.PublicKey{1}, Payload: key[:]}
			r.say(frame.TypeEntry, (&linkframe.Entry{Number: uint64(i), Frame: inner.Append(nil)}).Append(nil))
			r.gets(frame.TypeDone)
		}
		stored, err := a.store.(inbox.Inspector).Messages(t.Context(), locate.AddressOf(key))
		require.NoError(t, err)
		require.Len(t, stored, 3)
		for i, want := range []time.Time{now.Add(-year), now, now} {
			assert.WithinDuration(t, want, stored[i].Stored, time.Second)
			assert.True(t, stored[i].Expires.After(now))
		}
	})
}

func TestMailFromTheMeshLasts(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, key := w.start("a", ""), testenv.NumberedIdentity(2).Public()
		a.attach(testenv.NumberedIdentity(2)) // it acknowledges nothing
		settle()
		r := a.rogue(testenv.NumberedIdentity(152))
		r.say(frame.TypeMail, key[:])
		r.gets(frame.TypeFetch)
		letter := frame.Brep{Type: frame.TypeSealed, ID: [16]byte{1}, Sender: crypto.PublicKey{1}, Payload: key[:]}
		r.say(frame.TypeEntry, (&linkframe.Entry{Frame: letter.Append(nil)}).Append(nil))
		r.gets(frame.TypeDone)
		messages, err := a.store.(inbox.Inspector).Messages(t.Context(), locate.AddressOf(key))
		require.NoError(t, err)
		require.Len(t, messages, 1)
		assert.Equal(t, 100*year, messages[0].Expires.Sub(messages[0].Stored))
	})
}
