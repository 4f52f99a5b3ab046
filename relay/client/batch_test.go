package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

func batchTo(to *crypto.Identity, n int, options ...SendOption) (batch []Outgoing) {
	for i := range n {
		batch = append(batch, Outgoing{To: to.Public(), Content: Text(fmt.Sprint(i)), Options: options})
	}
	return batch
}

func TestBatchSharesAWriteAndSurvivesARestart(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		config := func(c *Config) {
			c.Store = state
			c.PendingMessages = 1000
		}
		a := r.client(alice, config)
		r.stop()
		receipts, err := a.SendBatch(t.Context(), batchTo(bob, 300, Clear()))
		require.NoError(t, err)
		require.Len(t, receipts, 300)
		require.Len(t, keys(t, state, store.OutboxBucket, alice), 2)
		require.True(t, a.Cancel(receipts[0].ID))
		require.NoError(t, a.Close())

		b := r.start().client(bob, nil)
		r.client(alice, config)
		for _, receipt := range receipts[1:] {
			require.Equal(t, receipt.ID, next(t, b).ID)
		}
		none(t, b)
		require.Empty(t, keys(t, state, store.OutboxBucket, alice))
	})
}

func TestBatchQueuesExactlyWhatItReports(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		config := func(c *Config) {
			c.Store = state
			c.PendingMessages = 5
			c.StartOffline = true
		}
		r.stop()
		a := r.client(alice, config)
		knowCard(t, a, bob)
		receipts, err := a.SendBatch(t.Context(), batchTo(bob, 2, IdempotencyKey("same")))
		require.NoError(t, err)
		require.Equal(t, receipts[0], receipts[1])

		invalid := batchTo(bob, 3)
		invalid[1].Content = Text("\xff")
		receipts, err = a.SendBatch(t.Context(), invalid)
		require.ErrorIs(t, err, crypto.ErrMalformed)
		require.Len(t, receipts, 1)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		receipts, err = a.SendBatch(ctx, batchTo(bob, 10))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Len(t, receipts, 3)

		require.NoError(t, a.Close())
		_, err = a.SendBatch(t.Context(), batchTo(bob, 1))
		require.ErrorIs(t, err, ErrClosed)
		require.Len(t, r.client(alice, config).Pending(), 5)
	})
}

func TestMayRepeatBoundsWhatTheStoreLacks(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, state := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		b := r.client(bob, func(c *Config) { c.Store = state })
		recorded := func() (n int) {
			for item := range state.Range(t.Context(), store.SeenBucket+bob.Public().String(), "") {
				n += len(item.Value) / 48
			}
			return n
		}
		require.ErrorContains(t, b.Handle(t.Context(), nil, MayRepeat(0)), "at least 1")
		_, err := a.SendBatch(t.Context(), batchTo(bob, 25))
		require.NoError(t, err)
		time.Sleep(time.Second)

		begun := 0
		go b.Handle(t.Context(), func(context.Context, *Letter) error {
			begun++
			assert.LessOrEqual(t, begun-recorded(), 10)
			return nil
		}, MayRepeat(10))
		time.Sleep(time.Second)
		require.Equal(t, 25, recorded())
		require.Len(t, keys(t, state, store.SeenBucket, bob), 3)

		send(t, a, bob, "last", Until(Read))
		require.NoError(t, b.Shutdown(t.Context()))
		require.Equal(t, 26, recorded())
	})
}

func TestRepeatOfAPostponedLetterIsStored(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		handleWith(t, r.client(bob, nil), RetryAfter(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 2 {
			send(t, a, bob, "x", IdempotencyKey("job"), NoWait(), Until(Stored))
			require.NoError(t, a.Flush(ctx))
			require.Equal(t, 1, r.inboxLen(bob))
		}
	})
}

// Each lookup takes a second, and request.MaxOpen of them run at a time.
func TestBatchLooksUpCardsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int32
		r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			for f, err := c.readAny(); err == nil; f, err = c.readAny() {
				switch {
				case f.Type != frame.TypeRequest:
					c.receipt(&frame.Receipt{ID: f.ID, Status: frame.ReceiptStored})
				case readRequest(t, f.Payload).Verb == "get_card":
					lookups.Add(1)
					time.AfterFunc(time.Second, func() { c.answerOwn(f.Payload) })
				default:
					c.answerOwn(f.Payload)
				}
			}
		}}
		c, err := r.client(nil)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		lookups.Store(0)

		batch := batchTo(testenv.NumberedIdentity(2), 1, Signed())
		for i := range byte(30) {
			batch = append(batch, batchTo(testenv.NumberedIdentity(10+i), 2)...)
		}
		start := time.Now()
		receipts, err := c.SendBatch(t.Context(), batch)
		require.NoError(t, err)
		require.Len(t, receipts, len(batch))
		require.Equal(t, 3*time.Second, time.Since(start))
		require.EqualValues(t, 30, lookups.Load())
	})
}
