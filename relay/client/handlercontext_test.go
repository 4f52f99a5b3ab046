package client

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// A backlog is a client whose next letter to a slow reader has to wait, in a handler too.
type backlog struct {
	*Client
	t    *testing.T
	slow crypto.PublicKey
}

const backlogQuota = 10

func withBacklog(t *testing.T, test func(*testing.T, *backlog)) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{rig: withQuota(t, relay.DialectLimits{InboxPerSender: backlogQuota}), t: t}
		slow, _ := s.user(1, pace(9*time.Second))
		b := &backlog{s.client(testenv.NumberedIdentity(2), nil), t, slow.Key()}
		send(t, slow, b.cfg.Identity, "question")
		b.handle(func(ctx context.Context) {
			for range backlogQuota {
				require.NoError(t, b.answer(ctx))
			}
		})
		test(t, b)
	})
}

// handle calls f as the handler of a letter, which it leaves for the next call.
func (b *backlog) handle(f func(context.Context), options ...HandleOption) {
	err := b.Handle(b.t.Context(), func(ctx context.Context, _ *Letter) error {
		f(ctx)
		return io.EOF
	}, options...)
	require.ErrorIs(b.t, err, io.EOF)
}

func (b *backlog) answer(ctx context.Context) error {
	_, err := b.Send(ctx, b.slow, Text("answer"))
	return err
}

// inGoroutine calls f on another goroutine, and waits for it.
func inGoroutine(f func() error) error {
	result := make(chan error)
	go func() { result <- f() }()
	return <-result
}

func TestHandlerIsRecognizedByItsContext(t *testing.T) {
	for _, workers := range []int{1, 2} {
		withBacklog(t, func(t *testing.T, b *backlog) {
			b.handle(func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				err := inGoroutine(func() error { return b.answer(ctx) })
				assert.True(t, isRefused(err, frame.CodeQuota), "%d workers: %v", workers, err)
			}, Concurrently(workers))
		})
	}
}

func TestHandlerIsRecognizedWithoutItsContext(t *testing.T) {
	withBacklog(t, func(t *testing.T, b *backlog) {
		b.handle(func(context.Context) {
			assert.True(t, isRefused(b.answer(t.Context()), frame.CodeQuota))
			assert.NoError(t, inGoroutine(func() error { return b.answer(t.Context()) }), "this is how to wait without a limit")
		})
	})
}

func TestContextOutlivesItsHandler(t *testing.T) {
	withBacklog(t, func(t *testing.T, b *backlog) {
		result := make(chan error, 1)
		var kept context.Context
		b.handle(func(ctx context.Context) {
			kept = ctx
			go func() { result <- b.answer(ctx) }()
			time.Sleep(time.Millisecond) // so that it starts waiting as a handler
		})
		assert.NoError(t, <-result)
		b.handle(func(ctx context.Context) {
			start := time.Now()
			assert.Error(t, b.answer(ctx))
			assert.InDelta(t, 2*time.Second, time.Since(start), float64(time.Millisecond), "the other wait has used none of the handlers' time")
		})
		assert.NoError(t, b.answer(kept))
	})
}

// A group's letters are sent by the Client's own goroutines, for which the caller waits.
func TestSlowMemberDoesNotStallAHandler(t *testing.T) {
	withBacklog(t, func(t *testing.T, b *backlog) {
		g, err := b.NewGroup(t.Context())
		require.NoError(t, err)
		start := time.Now()
		b.handle(func(ctx context.Context) { assert.NoError(t, g.Add(ctx, b.slow)) })
		assert.Equal(t, []crypto.PublicKey{b.slow}, g.Members())
		for range b.Messages(t.Context()) {
			assert.NoError(t, g.Remove(t.Context(), b.slow))
			break
		}
		assert.Zero(t, time.Since(start))
		assert.NoError(t, b.Flush(t.Context()), "the letters have waited for room")
	})
}
