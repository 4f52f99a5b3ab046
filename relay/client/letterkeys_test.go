package client

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A keyLog labels the distinct key exchanges in the letters that a client gets as a, b, c and so on.
type keyLog struct {
	distinct []string
	names    strings.Builder
}

func (l *keyLog) watch(c *Config) {
	filterIncoming(func(f *frame.Brep) bool {
		if f.Type != frame.TypeSealed || crypto.Suite(f.Payload[32]) != crypto.SuiteXWing {
			return true
		}
		encapsulation := string(f.Payload[41:][:1120])
		if !slices.Contains(l.distinct, encapsulation) {
			l.distinct = append(l.distinct, encapsulation)
		}
		l.names.WriteByte(byte('a' + slices.Index(l.distinct, encapsulation)))
		return true
	})(c)
}

// take returns the names since the last call.
func (l *keyLog) take() string {
	synctest.Wait()
	defer l.names.Reset()
	return l.names.String()
}

// watchProofs calls see with the signature or token of each read receipt that a client gets. see may change it.
func watchProofs(see func(proof *[64]byte)) func(*Config) {
	return filterIncoming(func(f *frame.Brep) bool {
		r, err := frame.DecodeReceipt(f.Payload)
		if f.Type == frame.TypeReceipt && err == nil && r.Status == frame.ReceiptAcknowledged {
			see(&r.Signature)
			f.Payload = r.Append(nil)
		}
		return true
	})
}

func isToken(proof *[64]byte) bool { return [48]byte(proof[16:]) == [48]byte{} }

func TestWhichLettersHaveALetterKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log keyLog
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a, b := r.client(alice, nil), r.client(bob, allOf(log.watch, takeFrom(alice)))
		handleWith(t, b, nil)

		send(t, a, bob, "plain")
		send(t, a, bob, "quiet", Quiet())
		send(t, a, bob, "ephemeral", Ephemeral())
		send(t, a, bob, "keyed", IdempotencyKey("1"))
		_, err := a.SendBatch(t.Context(), batchTo(bob, 2))
		require.NoError(t, err)
		require.Equal(t, "aaaaaa", log.take())

		g, err := a.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, g.Add(t.Context(), bob.Public()))
		require.Equal(t, "bc", log.take(), "letters about groups")

		time.Sleep(time.Minute)
		synctest.Wait()
		send(t, a, bob, "later")
		require.NoError(t, a.Close())
		send(t, r.client(alice, nil), bob, "restarted")
		require.Equal(t, "de", log.take())
	})
}

func TestLettersOpenWithoutTheFirstOfTheirKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		_, err := a.Send(t.Context(), bob.Public(), Text("lost"), Ephemeral())
		require.Error(t, err)
		send(t, a, bob, "first")
		send(t, a, bob, "second")

		var log keyLog
		b := r.client(bob, log.watch)
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, crypto.SuiteXWing, next(t, b).Suite)
		require.Equal(t, "aa", log.take())
	})
}

func TestResealedLettersHaveNoLetterKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		send(t, a, bob, "first")
		send(t, a, bob, "second")

		var log keyLog
		b := r.client(bob, allOf(emptyStore, log.watch)) // without the keys of its card
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, "second", next(t, b).Text())
		require.Equal(t, "aabc", log.take())
	})
}

func TestTokenConfirmsOnlyItsOwnLetter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		var first *[64]byte
		a := r.client(alice, watchProofs(func(proof *[64]byte) {
			if first == nil {
				first = new(*proof)
			}
			*proof = *first
		}))
		handleWith(t, r.client(bob, nil), nil)
		require.Equal(t, Read, send(t, a, bob, "first", Until(Read)).Status)
		require.True(t, isToken(first))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := a.Send(ctx, bob.Public(), Text("second"), Until(Read))
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestRepeatAfterARestartIsRead(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		a := r.client(alice, nil)
		send(t, a, bob, "first", IdempotencyKey("job"))
		require.NoError(t, a.Close())

		var tokens []bool
		restarted := func() *Client {
			return r.client(alice, watchProofs(func(proof *[64]byte) { tokens = append(tokens, isToken(proof)) }))
		}
		time.AfterFunc(time.Second, func() { handleWith(t, r.client(bob, nil), nil) })
		require.Equal(t, Read, send(t, restarted(), bob, "waiting", IdempotencyKey("job"), Until(Read)).Status)
		time.Sleep(time.Minute)
		require.Equal(t, Read, send(t, restarted(), bob, "handled", IdempotencyKey("job"), Until(Read)).Status)
		require.Equal(t, []bool{true, false}, tokens, "the recipient signs for a repeat that it does not open")
	})
}

func TestRepeatWithAnotherLetterKeyKeepsTheFirstContent(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		send(t, r.client(alice, nil), bob, "first", IdempotencyKey("job"))
		send(t, knowCard(t, r.client(alice, nil), bob), bob, "repeat", IdempotencyKey("job"))
		b := r.client(bob, nil)
		require.Equal(t, "first", next(t, b).Text())
		none(t, b)
	})
}
