package client

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func queuePublications(t *testing.T, c *Client, topic string, n int) {
	t.Helper()
	for i := range n {
		_, err := c.Publish(t.Context(), topic, []byte{byte(i)}, NoWait())
		require.NoError(t, err)
	}
}

func TestFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.policy.Publish = func(_ context.Context, i relay.SendInfo) error {
			if i.To.Name == "broken" {
				return errDatabase
			}
			return db.query()
		}
		c := r.start().client(testenv.Identity(t), nil)
		db.failFor(5500 * time.Millisecond)
		queuePublications(t, c, "news", 10)
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.Flush(short), context.DeadlineExceeded)

		time.AfterFunc(time.Second, func() { queuePublications(t, c, "broken", 2) })
		require.NoError(t, c.Flush(t.Context()))
		require.Len(t, c.Pending(), 2, "it waits for the earlier ones only")

		time.Sleep(3 * time.Minute)
		require.True(t, isRefused(c.Flush(t.Context()), frame.CodeInternal))
		require.NoError(t, c.Flush(t.Context()), "a failure is reported once")

		r.stop()
		queuePublications(t, c, "news", 1)
		time.AfterFunc(time.Second, func() { _ = c.Close() })
		require.ErrorIs(t, c.Flush(t.Context()), ErrClosed)
	})
}

func TestShutdownWaitsUntilStored(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		to := testenv.Identity(t)
		r.client(to, nil) // it is online, and reads nothing
		var failed failedMessages
		c := r.client(testenv.Identity(t), failed.watch)
		send(t, c, to, "keep this", NoWait(), Until(Stored))
		require.NoError(t, c.Shutdown(t.Context()))
		require.Empty(t, failed.all())
	})
}

func TestShutdownReportsEarlierFailures(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		c := r.client(testenv.Identity(t), nil)
		queuePublications(t, c, "invalid/#", 2)
		synctest.Wait()
		var left *ShutdownError
		require.ErrorAs(t, c.Shutdown(t.Context()), &left)
		require.Equal(t, 2, left.Dropped)
	})
}

func TestShutdownLetsHandlersFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.policy.Send = db.sendHook
		id := testenv.Identity(t)
		service := r.start().client(id, nil)
		user := r.client(testenv.Identity(t), nil)
		handled := make(chan error, 1)
		go func() {
			handled <- service.Handle(t.Context(), func(ctx context.Context, l *Letter) error {
				time.Sleep(time.Second)
				_, err := service.Send(ctx, l.From, Text("done: "+string(l.Data)), NoWait())
				return err
			})
		}()
		send(t, user, id, "1", Signed())
		send(t, user, id, "2", Signed())
		synctest.Wait()

		db.failFor(5 * time.Second)
		late := make(chan error, 1)
		time.AfterFunc(2*time.Second, func() {
			_, err := service.Send(t.Context(), user.Key(), Text("late"), NoWait())
			late <- err
		})
		require.NoError(t, service.Shutdown(t.Context()))
		require.ErrorIs(t, <-handled, ErrClosed)
		require.ErrorIs(t, <-late, ErrClosed)
		require.Equal(t, "done: 1", string(next(t, user).Data))
		none(t, user)
		require.Equal(t, "2", string(next(t, r.client(id, nil)).Data))
	})
}

func TestShutdownSaysWhatIsLeft(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log strings.Builder
		id := testenv.Identity(t)
		c := r.client(id, func(c *Config) {
			c.Store = inbox.NewMemoryState(nil)
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		send(t, r.client(testenv.Identity(t), nil), id, "stop")
		inside := make(chan error, 1)
		go func() {
			_ = c.Handle(t.Context(), func(ctx context.Context, _ *Letter) error {
				inside <- c.Shutdown(ctx)
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		require.Equal(t, errShutdownInHandler, <-inside)
		r.stop()
		synctest.Wait()
		queuePublications(t, c, "news", 3)
		bob := testenv.Identity(t)
		knowCard(t, c, bob)
		send(t, c, bob, "1", NoWait())
		send(t, c, bob, "2", NoWait())

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Equal(t, &ShutdownError{Running: 1, Stored: 2, Dropped: 3, Err: context.DeadlineExceeded}, c.Shutdown(ctx))
		require.NoError(t, c.Close())
		require.Equal(t, 1, strings.Count(log.String(), "dropped=3 stored=2"), log.String())
	})
}
