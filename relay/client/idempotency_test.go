package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

func TestKeyedIDs(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, b := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(2), nil)
		cat, dan := testenv.NumberedIdentity(3), testenv.NumberedIdentity(4)
		key := IdempotencyKey("job")
		id := send(t, a, cat, "x", key).ID
		require.True(t, wire.IsMarkedSealed(id))
		require.Equal(t, id, send(t, a, cat, "y", key).ID)
		require.NotEqual(t, id, send(t, a, cat, "x", IdempotencyKey("other")).ID)
		require.NotEqual(t, id, send(t, a, dan, "x", key).ID)
		require.NotEqual(t, id, send(t, b, cat, "x", key).ID)
		require.True(t, wire.IsQuiet(send(t, a, cat, "x", key, Quiet()).ID))
	})
}

func TestDiscardIsReportedWhateverTheID(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		const key = "8s4jk" // found by search, so that the derived ID begins with a group marker
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		derived := alice.LetterID(bob.Public(), key)
		require.Equal(t, "grup", string(derived[:4]))
		var failed atomic.Int32
		id := send(t, r.client(alice, countFailures(&failed)), bob, "x", IdempotencyKey(key)).ID
		handleWith(t, r.client(bob, nil), ErrDiscarded)
		synctest.Wait()
		assert.EqualValues(t, 1, failed.Load())
		assert.Equal(t, "007275708d41302cb9e6f2067365616c", fmt.Sprintf("%x", id), "as in the SDK")
	})
}

// A new producer repeats a job at each stage of the first one's way, and then the worker restarts.
func TestRepeatsFromANewProducer(t *testing.T) {
	testenv.Medium(t)
	for _, stage := range []string{"stored", "delivered", "postponed", "handled"} {
		for _, until := range []Status{Handed, Stored} {
			t.Run(stage+", until "+until.String(), func(t *testing.T) {
				bubble(t, func(t *testing.T, r *rig) {
					r.dialect.Durable = true
					alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
					withState := func(c *Config) { c.Store = state }
					b := r.client(bob, withState)
					switch stage {
					case "stored":
						require.NoError(t, b.Close())
					case "postponed":
						handleWith(t, b, RetryAfter(time.Hour))
					}
					a := r.client(alice, nil)
					send(t, a, bob, "x", IdempotencyKey("1"))
					send(t, a, bob, "second", IdempotencyKey("2"))
					want := []string{"x", "second"}
					if stage == "handled" {
						next(t, b)
						want = want[1:]
					}
					require.NoError(t, a.Close())
					synctest.Wait()

					a = r.client(alice, nil)
					send(t, a, bob, "repeat", IdempotencyKey("1"), Until(until))
					synctest.Wait()
					require.NoError(t, b.Close())
					b = r.client(bob, withState)
					for _, text := range want {
						require.Equal(t, text, next(t, b).Text())
					}
					send(t, a, bob, "repeat", IdempotencyKey("2"), Until(Read))
					none(t, b)
					require.Zero(t, r.inboxLen(bob))
					require.Empty(t, a.Pending())
				})
			})
		}
	}
}

// The relay drops a repeat while it still has the letter that was read, so only the earlier receipt can answer it.
func TestRepeatOfAnEarlierClientsLetterThatHasJustBeenRead(t *testing.T) {
	for _, isForged := range []bool{false, true} {
		bubble(t, func(t *testing.T, r *rig) {
			r.store = slowDeleteStore{r.store}
			r.limit(relay.DialectLimits{})
			alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
			r.visit(bob, nil)
			earlier := r.client(alice, nil)
			send(t, earlier, bob, "x", IdempotencyKey("1"))
			require.NoError(t, earlier.Close())

			a := r.client(alice, watchProofs(func(proof *[64]byte) {
				if isForged {
					proof[0] ^= 1
				}
			}))
			b := r.client(bob, nil)
			handleWith(t, b, nil)
			require.NoError(t, b.Close())
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := a.Send(ctx, bob.Public(), Text("repeat"), IdempotencyKey("1"), Until(Read))
			if isForged {
				require.ErrorIs(t, err, context.DeadlineExceeded)
			} else {
				require.NoError(t, err)
			}
		})
	}
}

func TestRepeatsLeaveTheWindowWithTheirLetter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		for range 3 {
			send(t, r.client(alice, nil), bob, "x", IdempotencyKey("job"))
		}
		synctest.Wait()
		next(t, b)
		none(t, b)
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestRepeatJoinsAPendingLetter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		a, bob := r.client(testenv.NumberedIdentity(1), emptyStore), testenv.NumberedIdentity(2)
		knowCard(t, a, bob)
		r.stop()
		key := IdempotencyKey("job")
		send(t, a, bob, "first", key, NoWait())
		send(t, a, bob, "second", key, NoWait())
		var waiting sync.WaitGroup
		for _, until := range []Status{Stored, Read} {
			waiting.Go(func() { assert.Equal(t, until, send(t, a, bob, "third", key, Until(until)).Status) })
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := a.Send(ctx, bob.Public(), Text("impatient"), key)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Len(t, a.Pending(), 1)

		r.start()
		time.Sleep(time.Minute)
		b := r.client(bob, nil)
		require.Equal(t, "first", next(t, b).Text())
		waiting.Wait()
		none(t, b)
	})
}

func TestRepeatReplacesAWithdrawnLetter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		knowCard(t, a, bob)
		r.stop()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go a.Send(ctx, bob.Public(), Text("withdrawn"), IdempotencyKey("job"))
		synctest.Wait()
		send(t, a, bob, "repeat", IdempotencyKey("job"), NoWait())
		time.Sleep(2 * time.Second)
		require.Equal(t, "repeat", next(t, r.start().client(bob, nil)).Text())
	})
}

func TestStoreWithAnIDTwice(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		config := func(c *Config) {
			c.Store = state
			c.StartOffline = true
		}
		r.stop()
		first := r.client(alice, config)
		knowCard(t, first, bob)
		time.Sleep(time.Second)
		for i, a := range []*Client{first, r.client(alice, config)} {
			send(t, a, bob, fmt.Sprint(i), IdempotencyKey("job"), NoWait())
			require.NoError(t, a.Close())
		}
		require.Len(t, r.client(alice, config).Pending(), 1)
		b := r.start().client(bob, nil)
		require.Equal(t, "0", next(t, b).Text())
		none(t, b)
		require.Empty(t, keys(t, state, store.OutboxBucket, alice))
	})
}
