package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// withDefaultQueue is like withJobQueue, for a producer without any setting.
func withDefaultQueue(t *testing.T, test func(*jobQueue), set ...func(*Config)) {
	t.Helper()
	hasNoStore := func(c *Config) {
		c.Durable = false
		c.Store = nil
	}
	withJobQueue(t, test, hasNoStore, allOf(set...))
}

// fill uses up the producer's quota, and queues one more job.
func (q *jobQueue) fill() { q.queue(0, durableQuota+1) }

func TestLetterToABusyRecipientSurvivesTheRelay(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		busy := q.client(q.worker, nil)
		require.Equal(q, Stored, send(q, q.producer, q.worker, "job").Status)
		require.NoError(q, q.producer.Shutdown(q.Context()))
		q.db.down.Store(true) // so that the relay saves nothing as it ends
		q.stop()
		require.NoError(q, busy.Close())
		q.db.down.Store(false)
		q.start()
		q.startWorker(taking(0))
		q.requireHandled("job")
	})
}

func TestBatchOutlastsAnAbsence(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		quota := senderQuota()
		q.limit(relay.DialectLimits{InboxPerSender: quota})
		time.AfterFunc(15*time.Second, func() { q.startWorker(taking(time.Millisecond)) })
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, quota+quota/5))
		require.NoError(q, err)
		require.NoError(q, q.producer.Flush(q.Context()))
		q.requireHandled(numbers(quota + quota/5)...)
	})
}

func TestBatchOutlastsAnOutage(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		q.startWorker(taking(0))
		synctest.Wait()
		q.db.failFor(5 * time.Minute)
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 3*durableQuota))
		require.NoError(q, err)
		require.NoError(q, q.producer.Flush(q.Context()))
		q.requireHandled(numbers(3 * durableQuota)...)
	})
}

func TestRetryTimeoutShortensTheWaitForRoom(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		start := time.Now()
		q.fill()
		require.ErrorIs(q, q.producer.Flush(q.Context()), ErrQuota)
		require.Equal(q, 30*time.Second, time.Since(start).Round(time.Second))
		require.Empty(q, q.producer.Pending())
	}, func(c *Config) { c.RetryTimeout = 30 * time.Second })
}

func TestFullInboxHoldsUpNothingAfterTwoMinutes(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		start := time.Now()
		q.fill()
		_, err := q.send(time.Hour, "too many", NoWait())
		require.ErrorIs(q, err, ErrQuota)
		require.Equal(q, 2*time.Minute, time.Since(start).Round(time.Second))

		start = time.Now()
		_, err = q.send(time.Hour, "too many")
		require.ErrorIs(q, err, ErrQuota)
		send(q, q.producer, testenv.NumberedIdentity(3), "the client's room is full, but this recipient has some", NoWait())
		err = q.producer.Flush(q.Context())
		require.ErrorIs(q, err, ErrQuota)
		require.ErrorContains(q, err, "1 of the queued letters")
		require.Zero(q, time.Since(start))

		time.Sleep(time.Hour)
		q.startWorker(taking(0))
		q.requireHandled(numbers(durableQuota + 1)...)
		require.NoError(q, q.producer.Flush(q.Context()))
		require.Empty(q, q.failed.all())
	}, func(c *Config) {
		c.PendingMessages = 1
		c.KeptMessages = 1
	})
}

// The letters that wait for room are bounded, so beyond the limit a letter counts as accepted only when the relay has it.
func TestLetterBeyondTheHeldOnesIsNotAccepted(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		q.fill()
		other := testenv.NumberedIdentity(3)
		for range durableQuota {
			send(q, q.producer, other, "x", NoWait())
		}
		_, err := q.producer.Send(q.Context(), other.Public(), Text("x"), NoWait())
		require.ErrorIs(q, err, ErrQuota)
		require.Len(q, q.producer.Pending(), 1)
		require.Empty(q, q.failed.all())
	}, func(c *Config) { c.KeptMessages = 1 })
}

func TestShutdownCountsLettersWithoutRoom(t *testing.T) {
	for store, want := range map[inbox.State][2]int{nil: {0, 1}, inbox.NewMemoryState(nil): {1, 0}} {
		withDefaultQueue(t, func(q *jobQueue) {
			q.fill()
			err := q.producer.Shutdown(q.Context())
			require.ErrorIs(q, err, ErrQuota)
			incomplete, _ := errors.AsType[*ShutdownError](err)
			require.Equal(q, want, [2]int{incomplete.Stored, incomplete.Dropped})
		}, func(c *Config) { c.Store = store })
	}
}

func TestSendWaitsForARecipientThatIsReading(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		q.startWorker(taking(5 * time.Second))
		synctest.Wait()
		for _, job := range numbers(3 * durableQuota) {
			send(q, q.producer, q.worker, job)
		}
		q.requireHandled(numbers(3 * durableQuota)...)
	})
}

func TestHandedIsTheResultWithoutAnInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, bob := newRig(t), testenv.NumberedIdentity(2)
		r.store = nil
		a, b := r.start().client(testenv.NumberedIdentity(1), nil), r.client(bob, nil)
		start := time.Now()
		require.Equal(t, Handed, send(t, a, bob, "awaited", Until(Stored)).Status)
		send(t, a, bob, "queued", NoWait(), Until(Stored))
		require.NoError(t, a.Shutdown(t.Context()))
		require.Zero(t, time.Since(start))
		require.Equal(t, "awaited", next(t, b).Text())
	})
}

func TestWorkerWithoutItsDiskGetsNewJobs(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		quota := senderQuota()
		q.limit(relay.DialectLimits{InboxPerSender: quota})
		q.visit(q.worker, emptyStore)
		time.Sleep(time.Minute)
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, quota))
		require.NoError(q, err)
		require.NoError(q, q.producer.Shutdown(q.Context()))

		q.startWorker(taking(0), emptyStore)
		time.Sleep(time.Minute)
		q.producer = q.client(testenv.NumberedIdentity(1), nil)
		for _, job := range numbers(10) {
			send(q, q.producer, q.worker, job)
		}
		q.requireHandled(numbers(10)...)
		require.Equal(q, quota, q.inboxLen(q.worker), "nothing unreadable is deleted")
	})
}

func TestLegacyRecipientGetsNoRepeatsAtARelayInMemory(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		a, line := r.lineClient(testenv.NumberedIdentity(1))
		send(t, a, bob, "stored", Clear())
		received := r.countLegacyLetters(legacySeed)
		require.Equal(t, Handed, send(t, a, bob, "handed", Clear(), Until(Read)).Status)
		time.Sleep(time.Hour) // until the relay has forgotten both
		line.cut()
		line.up()
		time.Sleep(time.Hour)
		require.EqualValues(t, 2, received.Load())
		require.Empty(t, a.Pending())
	})
}

func TestLegacyRecipientIsNotAwaitedToRead(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		q.countLegacyLetters(legacySeed)
		receipt, err := q.send(time.Minute, "x", Signed(), Until(Read))
		require.NoError(q, err)
		require.Equal(q, Stored, receipt.Status)
	})
}

// legacySeed is the seed of testenv.NumberedIdentity(2).
var legacySeed = bytes.Repeat([]byte{2}, 32)

// countLegacyLetters logs in with handshake v1, and counts the frames that arrive.
func (r *rig) countLegacyLetters(seed []byte) *atomic.Int64 {
	peer := r.v1Peer(seed)
	received := new(atomic.Int64)
	go func() {
		for _, _, err := peer.Read(); err == nil; _, _, err = peer.Read() {
			received.Add(1)
		}
	}()
	synctest.Wait()
	return received
}

// failOnceStore fails the puts of one letter for a moment, and reports all results late, as a database does.
type failOnceStore struct {
	inbox.Store
	failures *atomic.Int64
}

func (s failOnceStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	late := func(r inbox.Result) { time.AfterFunc(10*time.Millisecond, func() { done(r) }) }
	if s.failures.Add(-1) >= 0 {
		late(inbox.Result{Err: errDatabase})
		return
	}
	s.Store.Put(ctx, e, q, late)
}

func TestOrderSurvivesOneFailedPut(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		var failures atomic.Int64
		q.store = failOnceStore{q.store, &failures}
		q.limit(relay.DialectLimits{})
		q.startWorker(taking(0))
		time.Sleep(time.Minute)
		failures.Store(1)
		_, err := q.producer.SendBatch(q.Context(), []Outgoing{
			{To: q.worker.Public(), Content: Text("unlock")},
			{To: q.worker.Public(), Content: Text("lock")},
		})
		require.NoError(q, err)
		q.requireHandled("unlock", "lock")
		require.Negative(q, failures.Load())
	})
}

func TestCloseSendsWhatIsQueued(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		q.store = slowPutStore{q.store}
		q.limit(relay.DialectLimits{})
		time.Sleep(time.Minute)
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 100))
		require.NoError(q, err)
		require.NoError(q, q.producer.Close())
		q.startWorker(taking(0))
		q.requireHandled(numbers(100)...)
	})
}

func TestCloseReportsWhatItDrops(t *testing.T) {
	for name, c := range map[string]struct {
		obstruct func(*jobQueue)
		takes    time.Duration
	}{
		"an outage": {func(q *jobQueue) { q.db.down.Store(true); q.queue(0, 1) }, closePatience},
		"no room":   {(*jobQueue).fill, 0},
		"offline":   {func(q *jobQueue) { send(q, q.producer, q.worker, "x"); q.stop(); q.queue(0, 1) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withDefaultQueue(t, func(q *jobQueue) {
				c.obstruct(q)
				start := time.Now()
				require.Equal(q, &ShutdownError{Dropped: 1, Err: ErrClosed}, q.producer.Close())
				require.Equal(q, c.takes, time.Since(start))
				require.NoError(q, q.producer.Close(), "this call drops nothing")
			})
		})
	}
}

func TestCloseHandsOverNoLettersWhileItWaits(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		sender := q.client(testenv.NumberedIdentity(3), nil)
		for range 3 {
			send(q, sender, testenv.NumberedIdentity(1), "x")
		}
		var handled atomic.Int64
		go q.producer.Handle(q.Context(), func(context.Context, *Letter) error {
			handled.Add(1)
			time.Sleep(time.Second)
			return nil
		})
		q.db.down.Store(true)
		q.queue(0, 1)
		require.Error(q, q.producer.Close())
		require.EqualValues(q, 1, handled.Load())
	})
}

func TestCloseDoesNotWaitForWhatTheStoreKeeps(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.db.down.Store(true)
		q.queue(0, 1)
		start := time.Now()
		require.NoError(q, q.producer.Close())
		require.Zero(q, time.Since(start))
	})
}

func TestLateCommandsDoNotFillAQueue(t *testing.T) {
	withDefaultQueue(t, func(q *jobQueue) {
		const polls = 5 * durableQuota
		for i := range polls {
			_, err := q.send(time.Second, fmt.Sprint(i), Deadline(time.Now().Add(10*time.Second)))
			require.NoError(q, err)
			time.Sleep(30 * time.Second)
		}
		time.Sleep(time.Hour)
		require.Len(q, q.failed.all(), polls)
		for _, err := range q.failed.all() {
			require.ErrorIs(q, err, ErrDeadline)
		}
	})
}

func TestLifetimeIsRoundedUp(t *testing.T) {
	for remaining, exponent := range map[time.Duration]byte{
		-time.Second: 0, time.Second: 0, time.Minute: 0, time.Minute + 1: 1, 2 * time.Minute: 1, 3 * time.Minute: 2, time.Hour: 6,
	} {
		f := lifetimeFrame([16]byte{1}, remaining)
		require.Equal(t, &frame.Brep{Type: frame.TypeLifetime, ID: [16]byte{1}, Payload: []byte{exponent}}, f, remaining)
	}
}

func TestOneSendersSlowJobsHoldUpNoOther(t *testing.T) {
	testenv.Medium(t)
	withDefaultQueue(t, func(q *jobQueue) {
		q.limit(relay.DialectLimits{})
		worker := q.client(q.worker, nil)
		urgent := make(chan time.Time, 1)
		go worker.Handle(q.Context(), func(ctx context.Context, l *Letter) error {
			if l.Text() == "urgent" {
				urgent <- time.Now()
				return nil
			}
			return taking(5*time.Second)(ctx, l)
		}, Concurrently(16))
		var sending sync.WaitGroup
		sending.Go(func() {
			_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 1100))
			assert.NoError(q, err)
		})
		time.Sleep(time.Minute)
		start := time.Now()
		send(q, q.client(testenv.NumberedIdentity(3), nil), q.worker, "urgent")
		require.Less(q, (<-urgent).Sub(start), 5*time.Second)
		sending.Wait()
	})
}
