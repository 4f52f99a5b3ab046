package outbox

import (
	"cmp"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// newOutbox is like New, but fills in the hooks that cfg lacks.
func newOutbox(cfg Config) *Outbox {
	cfg.Queue = cmp.Or(cfg.Queue, new(drain.Queue))
	cfg.Shared = func() bool { return false }
	cfg.InHandler = func(context.Context) bool { return false }
	cfg.IsHarmless = func([16]byte, error) bool { return false }
	cfg.Waiting = func(crypto.PublicKey, error) {}
	cfg.KeptFull = func() {}
	cfg.Forgets = func() {}
	if cfg.Online == nil {
		cfg.Online = func() bool { return true }
	}
	return New(cfg)
}

func message(id byte, size int) *Message {
	return &Message{
		outcome: newOutcome(),
		Frame:   frame.Brep{Type: frame.TypeSealed, ID: [16]byte{id}, Payload: make([]byte, size)},
		Made:    time.Now(), Until: Handed, Awaited: true,
	}
}

var small = Config{MaxPending: Load{3, 1000}, MaxKept: Load{3, 1000}}

// TestOutboxBounds checks that settled messages make room.
func TestOutboxBounds(t *testing.T) {
	o := newOutbox(small)
	defer o.Close(io.EOF, false)
	for id := range byte(20) {
		require.NoError(t, o.Enqueue(t.Context(), message(id, 300)))
		require.NoError(t, o.Enqueue(t.Context(), message(id+100, 300))) // 840 bytes
		blocked, err := o.tryAdd(&admission{m: message(200, 300)})
		require.NoError(t, err)
		require.NotNil(t, blocked)
		o.Confirm([16]byte{id}, Read)
		<-blocked.changed
		o.Confirm([16]byte{id + 100}, Read)
	}
}

// The silence that marks a legacy recipient counts only while there is a connection.
func TestUnsealedLetterIsKeptWhileOffline(t *testing.T) {
	for _, isOnline := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			config := small
			config.Online = func() bool { return isOnline }
			o, m := newOutbox(config), message(1, 0)
			defer o.Close(io.EOF, false)
			m.Frame.Type = frame.TypeSignedData
			require.NoError(t, o.Enqueue(t.Context(), m))
			require.Same(t, m, o.pop())
			o.Confirm(m.Frame.ID, Handed)
			time.Sleep(2 * QuietTime)
			_, isKept := o.Recipient(m.Frame.ID)
			require.Equal(t, !isOnline, isKept)
		})
	}
}

func TestResentUntilSafe(t *testing.T) {
	o, m := newOutbox(small), message(1, 0)
	defer o.Close(io.EOF, false)
	require.NoError(t, o.Enqueue(t.Context(), m))
	for _, durable := range []bool{false, false, true} {
		o.Rewind(durable)
		require.Same(t, m, o.pop())
		o.Confirm(m.Frame.ID, Stored)
	}
	o.Rewind(true)
	require.Nil(t, o.pop())
}

// A second notice about the unreadable copy must not revoke the success of the resealed one.
func TestResealedLetterIsRememberedWhenItIsRead(t *testing.T) {
	o := newPatient(t, Config{})
	m := message(1, 10)
	m.Frame.Flags |= frame.FlagStore
	require.NoError(t, o.Enqueue(t.Context(), m))
	require.Equal(t, m, o.pop())
	o.Confirm(m.Frame.ID, Read)
	require.True(t, o.IsResealedTo(m.To, m.Frame.ID, nil))
	require.False(t, o.IsResealedTo(m.To, [16]byte{2}, nil))
}

// Receipts name only the ID, so the relay's answers to two frames look like a letter that was stored and then evicted.
func TestRefusalOfAResealedCopyIsNoEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revoked error
		o := newPatient(t, Config{Revoked: func(_ crypto.PublicKey, _ Receipt, err error) { revoked = err }})
		first, resealed := message(1, 10), message(1, 10)
		resealed.Frame.Flags |= frame.FlagStore
		require.NoError(t, o.Enqueue(t.Context(), first))
		require.Same(t, first, o.pop())
		require.NoError(t, o.Replace(t.Context(), resealed))
		for range 2 {
			require.NoError(t, revoked)
			require.Same(t, resealed, o.pop())
			o.Confirm(first.Frame.ID, Stored)
			o.Refuse(first.Frame.ID, cause.ErrQuota)
			time.Sleep(time.Minute)
		}
		require.ErrorIs(t, revoked, cause.ErrQuota, "the second time, it was evicted")
	})
}

func TestFlushWaitsForTheResealedCopyOfALetterWithoutAReceipt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, m := newPatient(t, small), message(1, 10)
		require.NoError(t, o.Enqueue(t.Context(), m))
		flushed := make(chan error, 1)
		go func() {
			_, err := o.cfg.Queue.Wait(t.Context())
			flushed <- err
		}()
		synctest.Wait()
		resealed := message(1, 10)
		resealed.Frame.Flags |= frame.FlagStore
		require.NoError(t, o.Replace(t.Context(), resealed))
		synctest.Wait()
		require.Empty(t, flushed)
		o.Confirm(o.pop().Frame.ID, Stored)
		require.NoError(t, <-flushed)
	})
}

func TestLetterThatWasReadIsNotRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := small
		cfg.Revoked = func(_ crypto.PublicKey, _ Receipt, err error) { t.Error("revoked:", err) }
		o := newOutbox(cfg)
		o.Rewind(true)
		for _, status := range []Status{Stored, Read} {
			m := message(1, 0)
			m.Original = &Original{ID: m.Frame.ID}
			require.NoError(t, o.Enqueue(t.Context(), m))
			o.Confirm(o.pop().Frame.ID, status)
		}
		o.NoteExpired([16]byte{1}, ErrExpired)
		synctest.Wait()
	})
}

func TestExpiryRevokesSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, revoked := small, make(chan error)
		cfg.Revoked = func(_ crypto.PublicKey, _ Receipt, err error) { revoked <- err }
		o, m := newOutbox(cfg), message(1, 0)
		require.NoError(t, o.Enqueue(t.Context(), m))
		o.Confirm(o.pop().Frame.ID, Handed)
		r, err := o.Await(t.Context(), m)
		require.NoError(t, err)
		require.Equal(t, Handed, r.Status)
		require.Equal(t, ErrExpired, <-revoked)
		require.Equal(t, RetryTime, time.Since(m.Made))
	})
}
