package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// These tests are about letters that were lost, repeated or held up in silence.

// A warningLog collects the warnings of a Client.
type warningLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *warningLog) watch(c *Config) {
	c.Logger = slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (w *warningLog) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(line)
}

func (w *warningLog) count(text string) int {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Count(w.text.String(), text)
}

func TestSenderHearsThatAStoredLetterIsGone(t *testing.T) {
	for _, c := range []struct {
		limits relay.DialectLimits
		want   error
	}{
		{relay.DialectLimits{InboxTTL: time.Minute, InboxMessages: 1, DropOldest: true}, ErrQuota},
		{relay.DialectLimits{InboxTTL: time.Minute}, ErrUnread},
	} {
		bubble(t, func(t *testing.T, r *rig) {
			r.dialect.Durable = true
			r.limit(c.limits)
			var failed failedMessages
			a, bob := r.client(testenv.NumberedIdentity(1), failed.watch), testenv.NumberedIdentity(2)
			send(t, a, bob, "first")
			send(t, a, bob, "second")
			require.Empty(t, a.Pending())
			time.Sleep(time.Hour)
			require.Len(t, failed.all(), 2)
			require.ErrorIs(t, failed.all()[0], c.want)
			require.ErrorIs(t, failed.all()[1], ErrUnread)
		})
	}
}

func TestDiscardedLetterStaysDiscarded(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		dial, losesAcks := r.losing(frame.TypeAck)
		state := inbox.NewMemoryState(nil)
		worker := func(c *Config) {
			c.Dial = dial
			c.Store = state
		}
		submit := func() error {
			_, err := a.Send(t.Context(), bob.Public(), Text("x"), IdempotencyKey("x"), Until(Read))
			return err
		}
		b := r.client(bob, worker)
		discarded, _ := handleWith(t, b, ErrDiscarded)
		losesAcks.Store(true)
		require.ErrorIs(t, submit(), ErrDiscarded)
		require.NoError(t, b.Close())
		require.ErrorIs(t, submit(), ErrDiscarded, "while the relay still has the first")
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, discarded.Load())

		losesAcks.Store(false)
		none(t, r.client(bob, worker))
		require.Zero(t, r.inboxLen(bob))
		require.ErrorIs(t, submit(), ErrDiscarded)
	})
}

// A session without the role gets copies of short letters, about which the device with the role decides.
func TestSpareDoesNotAnswerForTheWorker(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a := r.client(alice, nil)
		submit := func() error {
			_, err := a.Send(t.Context(), bob.Public(), Text("x"), IdempotencyKey("x"), Until(Read))
			return err
		}
		isShared := func(c *Config) { c.SharedIdentity = true }
		first, second := r.client(bob, isShared), r.client(bob, isShared)
		handleWith(t, first, ErrDiscarded)
		require.ErrorIs(t, submit(), ErrDiscarded)
		require.NoError(t, second.ClaimPrimary(t.Context()))
		send(t, first, alice, "so that the relay copies her letters")
		time.Sleep(time.Hour)

		go second.Handle(t.Context(), func(context.Context, *Letter) error {
			time.Sleep(time.Second)
			return nil
		})
		require.NoError(t, submit())
	})
}

// A slowDeleteStore takes a second to delete.
type slowDeleteStore struct{ inbox.Store }

func (s slowDeleteStore) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	time.Sleep(time.Second)
	return s.Store.Delete(ctx, to, seqs...)
}

func TestRepeatOfALetterThatWasJustRead(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.store = slowDeleteStore{r.store}
		r.limit(relay.DialectLimits{})
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		r.visit(bob, nil) // so that both letters are sealed to one card
		send(t, a, bob, "x", IdempotencyKey("x"))
		b := r.client(bob, nil)
		handled, _ := handleWith(t, b, nil)
		require.NoError(t, b.Close())
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		receipt, err := a.Send(ctx, bob.Public(), Text("x"), IdempotencyKey("x"), Until(Read))
		require.NoError(t, err)
		require.Equal(t, Read, receipt.Status)
		require.EqualValues(t, 1, handled.Load())
	})
}

// The repeat was sealed to the same lost key, so sending it would end nothing.
func TestWaitingRepeatHearsThatTheFirstIsUnreadable(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		r.visit(bob, func(c *Config) { c.Store = inbox.NewMemoryState(nil) })
		state := inbox.NewMemoryState(nil)
		producer := func(c *Config) { c.Store = state }
		a := r.client(alice, producer)
		send(t, a, bob, "x", IdempotencyKey("x"), Until(Read), NoWait())
		require.NoError(t, a.Shutdown(t.Context()))

		a = r.client(alice, producer)
		time.AfterFunc(time.Second, func() { r.client(bob, nil) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := a.Send(ctx, bob.Public(), Text("x"), IdempotencyKey("x"), Until(Read))
		require.ErrorIs(t, err, ErrUnreadable)
		time.Sleep(time.Second)
	})
}

func TestRepeatKeepsThePlaceOfAReadableLetter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		send(t, a, bob, "first", IdempotencyKey("x")) // before Bob has a card
		send(t, a, bob, "second")
		r.visit(bob, nil)
		time.Sleep(time.Minute)
		send(t, a, bob, "repeat", IdempotencyKey("x"))
		b := r.client(bob, nil)
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, "second", next(t, b).Text())
	})
}

func TestRepeatIsNotBlamedForTheExpiryOfTheFirst(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		r.limit(relay.DialectLimits{InboxTTL: 4 * time.Second})
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		send(t, a, bob, "first", IdempotencyKey("x"))
		time.Sleep(5 * time.Second) // before the purge
		require.Equal(t, Stored, send(t, a, bob, "repeat", IdempotencyKey("x")).Status)
		require.Equal(t, "repeat", next(t, r.client(bob, nil)).Text())
	})
}

func TestNoticeOutlastsTheWorker(t *testing.T) {
	for _, want := range []error{ErrDiscarded, ErrDeadline} {
		bubble(t, func(t *testing.T, r *rig) {
			db := new(database)
			r.stop()
			r.store = databaseStore{r.store, db}
			r.dialect.Durable = true
			r.start()
			alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
			a := r.client(alice, nil)
			send(t, a, bob, "x", dueIn(61*time.Second)) // the relay keeps it for two minutes
			require.NoError(t, a.Close())
			synctest.Wait() // until the relay knows that she is away, so that the notice has to be stored
			if want == ErrDeadline {
				time.Sleep(61 * time.Second)
			}
			db.failFor(10 * time.Second)
			for range 2 {
				b := r.client(bob, nil)
				handleWith(t, b, ErrDiscarded)
				time.Sleep(5 * time.Second)
				require.NoError(t, b.Close())
				time.Sleep(10 * time.Second)
			}
			var failed failedMessages
			r.client(alice, failed.watch)
			require.Equal(t, []error{want}, failed.all())
			require.Zero(t, r.inboxLen(bob))
		})
	}
}

func TestNoticeOutlastsTheSessionThatItWasHandedTo(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		db := new(database)
		r.stop()
		r.store = databaseStore{r.store, db}
		r.dialect.Durable = true
		r.start()
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a := r.client(alice, filterIncoming(func(f *frame.Brep) bool { return f.Type != frame.TypeSealed }))
		send(t, a, bob, "x")
		b := r.client(bob, emptyStore)
		handleWith(t, b, ErrDiscarded)
		time.Sleep(time.Second)
		require.NoError(t, b.Close())
		db.failFor(time.Minute)
		require.NoError(t, a.Close())
		time.Sleep(2 * time.Minute)
		r.client(bob, func(c *Config) { c.Store = b.cfg.Store })
		time.Sleep(time.Minute)

		var failed failedMessages
		r.client(alice, failed.watch)
		require.Equal(t, []error{ErrDiscarded}, failed.all())
	})
}

func TestIdleHandlersGetPastASlowSender(t *testing.T) {
	testenv.Medium(t)
	for _, isOnline := range []bool{false, true} {
		bubble(t, func(t *testing.T, r *rig) {
			r.dialect.Durable = true
			r.limit(relay.DialectLimits{})
			var failed failedMessages
			a, bob := r.client(testenv.NumberedIdentity(1), failed.watch), testenv.NumberedIdentity(2)
			work := func() *Client {
				b := r.client(bob, nil)
				go b.Handle(t.Context(), func(ctx context.Context, l *Letter) error {
					if l.Text() != "other" {
						<-ctx.Done()
					}
					return ctx.Err()
				}, Concurrently(16))
				return b
			}
			var b *Client
			if isOnline {
				b = work()
			}
			const jobs = 600
			for i := range jobs {
				send(t, a, bob, fmt.Sprint(i), NoWait())
			}
			require.NoError(t, a.Flush(t.Context()))
			if !isOnline {
				b = work()
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			_, err := r.client(testenv.NumberedIdentity(3), nil).Send(ctx, bob.Public(), Text("other"), Until(Read))
			require.NoError(t, err)

			require.NoError(t, b.Close())
			b = r.client(bob, nil)
			for i := range jobs {
				require.Equal(t, fmt.Sprint(i), next(t, b).Text())
			}
			require.Empty(t, failed.all())
		})
	}
}

func TestFullRoomForKeptLettersIsLoggedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log warningLog
		a := r.client(testenv.NumberedIdentity(1), func(c *Config) {
			log.watch(c)
			c.KeptMessages = 2
		})
		bob := testenv.NumberedIdentity(2)
		for range 2 {
			send(t, a, bob, "x", NoWait(), Until(Read))
		}
		require.Zero(t, log.count("KeptMessages"))
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := a.Send(ctx, bob.Public(), Text("blocked"))
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, 1, log.count("KeptMessages"))
		}
	})
}

func TestForgettingALetterAtARelayInMemoryIsLoggedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log warningLog
		a := r.client(testenv.NumberedIdentity(1), allOf(log.watch, func(c *Config) { c.KeptMessages = 2 }))
		for _, warnings := range []int{0, 0, 1, 1} {
			send(t, a, testenv.NumberedIdentity(2), "x")
			require.Equal(t, warnings, log.count("loses the oldest"))
		}
	})
}

func TestLettersAreRevokedIfARelayInMemoryEndsTheClient(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		revoked, trace := revocations()
		a := r.client(testenv.NumberedIdentity(1), trace)
		send(t, a, testenv.NumberedIdentity(2), "x")
		r.stop()
		r.dialect.Identity = testenv.Identity(t)
		r.start()
		time.Sleep(time.Minute)
		require.Error(t, a.Err())
		require.Len(t, revoked, 1)
		require.ErrorIs(t, <-revoked, a.Err())
	})
}

func TestAttemptsOutlastConnections(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		b := r.client(bob, func(c *Config) { c.SharedIdentity = true })
		attempts := make(chan int, 100)
		go b.Handle(t.Context(), func(_ context.Context, l *Letter) error {
			attempts <- l.Attempt
			return RetryAfter(2 * time.Hour)
		})
		send(t, a, bob, "x")
		for want := 1; want <= 3; want++ {
			require.Equal(t, want, <-attempts)
			synctest.Wait()
			r.stop()
			r.start()
		}
	})
}

func TestHandleLogsWhyItHasStopped(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var log warningLog
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, log.watch)
		send(t, b, bob, "x")
		broken := errors.New("the printer is broken")
		require.Equal(t, broken, b.Handle(t.Context(), func(context.Context, *Letter) error { return broken }))
		require.Equal(t, 1, log.count(broken.Error()))

		ctx, cancel := context.WithCancel(t.Context())
		require.Error(t, b.Handle(ctx, func(context.Context, *Letter) error {
			cancel()
			return ctx.Err()
		}))
		require.Equal(t, 1, log.count("Handle has returned"), "its context has ended")

		handleWith(t, b, nil)
		successor := r.client(bob, log.watch)
		require.Equal(t, 2, log.count("Handle has returned"), "another login has taken over")

		handleWith(t, successor, nil)
		require.NoError(t, successor.Close())
		require.Equal(t, 2, log.count("Handle has returned"), "the Client was closed")
	})
}

func TestShutdownInAnotherClientsHandler(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		a, b := r.client(testenv.NumberedIdentity(1), nil), r.client(bob, nil)
		send(t, a, bob, "x")
		for _, err := range b.Messages(t.Context()) {
			require.NoError(t, err)
			require.NoError(t, a.Shutdown(t.Context()))
			require.ErrorIs(t, b.Shutdown(t.Context()), errShutdownInHandler)
			break
		}
	})
}
