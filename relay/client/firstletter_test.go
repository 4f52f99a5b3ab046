package client

import (
	"context"
	"encoding/base64"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestFirstLetterWaitsForAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.state = inbox.NewMemoryState(nil)
		r.start()
		bob, known := testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		a, b := r.client(testenv.NumberedIdentity(1), nil), r.client(bob, nil)
		r.client(known, nil)
		send(t, a, known, "fetches the card")
		r.stop()
		synctest.Wait()

		require.Equal(t, Queued, send(t, a, known, "needs no lookup", NoWait()).Status)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := a.Send(ctx, bob.Public(), Text("given up"), NoWait())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = a.Send(t.Context(), bob.Public(), Text("late"), NoWait(), dueIn(time.Minute))
		require.ErrorIs(t, err, ErrDeadline)

		time.AfterFunc(time.Minute, func() { r.start() })
		send(t, a, bob, "first", NoWait())
		l := next(t, b)
		require.Equal(t, "first", l.Text())
		require.Equal(t, crypto.SuiteXWing, l.Suite)
	})
}

func TestFirstLetterWaitsForAStalledLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bob := testenv.NumberedIdentity(2)
		card, _ := testKeyring(t, bob).Current()
		lookups := 0
		relay := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			for f, err := c.readAny(); err == nil; f, err = c.readAny() {
				if f.Type != frame.TypeRequest {
					continue
				}
				q := readRequest(t, f.Payload)
				if q.Key != bob.Public().String() {
					c.answerOwn(f.Payload)
					continue
				}
				lookups++
				time.Sleep(25 * time.Second)
				c.answer(frame.AppendResponse(nil, q.Number, frame.AppendCard(nil, base64.StdEncoding.EncodeToString(card.Bytes()))))
			}
		}}
		var suite crypto.Suite
		a, err := relay.client(func(c *Config) {
			c.Trace = &Trace{Sealed: func(_ crypto.PublicKey, _ [16]byte, s crypto.Suite) { suite = s }}
		})
		require.NoError(t, err)
		send(t, a, bob, "first", NoWait())
		require.Equal(t, crypto.SuiteXWing, suite)
		require.Equal(t, 1, lookups, "which also asks whether the recipient uses MERK-BREP")
	})
}

func TestAnswerIsSealedToTheCardOfAContactThatHasJustComeOnline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a := r.client(alice, nil)
		send(t, a, bob, "before")
		b := r.client(bob, nil)
		require.Equal(t, crypto.SuiteX25519, next(t, b).Suite)
		send(t, b, alice, "here")
		next(t, a)
		send(t, a, bob, "answer")
		require.Equal(t, crypto.SuiteXWing, next(t, b).Suite)
	})
}
