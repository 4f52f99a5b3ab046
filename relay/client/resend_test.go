package client

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// withoutStoreFirst makes a Client send like one of 0536fc56, whose letters a relay hands over without storing them.
func withoutStoreFirst(c *Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return unflaggedConn{conn}, nil
	}
}

type unflaggedConn struct{ transport.Conn }

func (c unflaggedConn) Write(kind transport.Kind, messages [][]byte) (int, error) {
	for _, message := range messages {
		if f, err := frame.DecodeBrep(message); err == nil && isLetter(f.Type) {
			message[frame.BrepFlagsOffset] &^= frame.FlagStore
		}
	}
	return c.Conn.Write(kind, messages)
}

// The relay fails to store the letters that a worker has postponed, so their sender sends them again.
func TestPostponedLettersOutlastOutage(t *testing.T) {
	for _, outage := range []time.Duration{100 * time.Millisecond, 20 * time.Second} {
		for _, jobs := range [][]string{{"x"}, {"x", "second", "third"}} {
			t.Run(fmt.Sprint(outage, jobs), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var db database
					var failed failedMessages
					r := newRig(t)
					r.dialect.Durable = true
					r.store = databaseStore{r.store, &db}
					producer := r.start().client(testenv.NumberedIdentity(1), allOf(failed.watch, withoutStoreFirst))
					bob := testenv.NumberedIdentity(2)
					worker := r.client(bob, nil)
					synctest.Wait()
					for _, job := range jobs {
						send(t, producer, bob, job)
					}

					db.failFor(outage)
					handleWith(t, worker, RetryAfter(time.Hour))
					time.Sleep(time.Minute)
					require.NotZero(t, db.failures.Load())
					require.Empty(t, failed.all())
					require.Equal(t, len(jobs), r.inboxLen(bob))
					require.Empty(t, producer.Pending())
					require.Zero(t, worker.Stats().Repeats, "earlier clients would acknowledge a repeat, and so delete it")

					require.NoError(t, worker.Close())
					worker = r.client(bob, nil)
					for _, job := range jobs {
						require.Equal(t, job, next(t, worker).Text())
					}
					none(t, worker)
					require.Zero(t, r.inboxLen(bob))
				})
			})
		}
	}
}

// The relay keeps nothing of an ephemeral letter, so a repeat with the same key is its only copy.
func TestStoredRepeatOfEphemeralLetter(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts=", restarts), func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.dialect.Durable = true
				producer := r.client(testenv.NumberedIdentity(1), nil)
				bob := testenv.NumberedIdentity(2)
				worker := r.client(bob, nil)
				synctest.Wait()
				send(t, producer, bob, "job", IdempotencyKey("1"), Ephemeral())
				send(t, producer, bob, "job", IdempotencyKey("1"), Until(Stored))
				require.Equal(t, 1, r.inboxLen(bob))

				if restarts {
					require.NoError(t, worker.Close())
					worker = r.client(bob, nil)
				}
				require.Equal(t, "job", next(t, worker).Text())
				none(t, worker)
				require.Zero(t, r.inboxLen(bob))
			})
		})
	}
}

func TestRetryAfterOutageEmptiesTheInbox(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, time.Minute} {
		t.Run(delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var db database
				r := newRig(t)
				r.store = databaseStore{r.store, &db}
				producer := r.start().client(testenv.NumberedIdentity(1), nil)
				bob := testenv.NumberedIdentity(2)
				worker := r.client(bob, nil)
				go worker.Handle(t.Context(), func(_ context.Context, l *Letter) error {
					if l.Attempt == 1 {
						return RetryAfter(delay)
					}
					return nil
				})
				synctest.Wait()

				db.failFor(5 * time.Second)
				send(t, producer, bob, "job", NoWait())
				time.Sleep(2 * time.Minute)
				require.NotZero(t, db.failures.Load())
				require.EqualValues(t, 1, worker.Stats().Letters)
				require.Empty(t, producer.Pending())
				require.Zero(t, r.inboxLen(bob))
			})
		})
	}
}

// The inbox has refused a skipped letter, and its sender uses the ID for other content.
func TestNewContentAfterRefusedSkipIsDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.store = databaseStore{r.store, &db}
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		producer := r.start().client(alice, nil)
		_, consumed := handleWith(t, r.client(bob, nil), ErrLater)
		db.down.Store(true)
		send(t, producer, bob, "x", IdempotencyKey("1"), NoWait())
		synctest.Wait()
		require.NotZero(t, db.failures.Load())
		require.ErrorIs(t, producer.Close(), ErrClosed)

		db.down.Store(false)
		send(t, r.client(alice, nil), bob, "corrected", IdempotencyKey("1"))
		synctest.Wait()
		require.EqualValues(t, 1, consumed.Load())
	})
}

// Earlier relays deliver the resend of a skipped letter that they have failed to store.
func TestRepeatOfSkippedLetterIsSkipped(t *testing.T) {
	self, alice := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
	letter := sealed(t, alice, self, 1, crypto.Content{Type: crypto.Text, Data: []byte("x")})
	synctest.Test(t, func(t *testing.T) {
		conns := make(chan *fakeConn)
		r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			conns <- c
			<-t.Context().Done()
		}}
		worker, err := r.client(nil)
		require.NoError(t, err)
		defer worker.Close()
		handleWith(t, worker, RetryAfter(time.Hour))
		conn := <-conns
		for range 2 {
			conn.write(letter)
			answer, err := conn.read()
			require.NoError(t, err)
			require.Equal(t, frame.TypeSkip, answer.Type)
		}
	})
}
