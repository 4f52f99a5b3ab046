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

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

const durableQuota = 20

// A jobQueue is a durable relay with a small quota, a producer with Config.Durable, and a worker that is offline so far.
type jobQueue struct {
	*testing.T
	*rig
	db       database
	failed   failedMessages
	log      warningLog
	state    inbox.State // the producer's
	producer *Client
	worker   *crypto.Identity

	mu      sync.Mutex
	handled []string
}

func withJobQueue(t *testing.T, test func(*jobQueue), set ...func(*Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		q := &jobQueue{T: t, rig: newRig(t), state: inbox.NewMemoryState(nil), worker: testenv.NumberedIdentity(2)}
		q.dialect.Durable = true
		q.store = databaseStore{q.store, &q.db}
		q.rig.state = inbox.NewMemoryState(nil)
		q.limit(relay.DialectLimits{InboxPerSender: durableQuota})
		q.startProducer(set...)
		test(q)
	})
}

func (q *jobQueue) startProducer(set ...func(*Config)) {
	isDurable := func(c *Config) {
		c.Durable = true
		c.Store = q.state
	}
	q.producer = q.client(testenv.NumberedIdentity(1), allOf(isDurable, q.failed.watch, q.log.watch, allOf(set...)))
}

// startWorker starts a worker, whose handler records a job after work has succeeded.
func (q *jobQueue) startWorker(work func(context.Context, *Letter) error, set ...func(*Config)) *Client {
	c := q.client(q.worker, allOf(set...))
	go c.Handle(q.Context(), func(ctx context.Context, l *Letter) error {
		if err := work(ctx, l); err != nil {
			return err
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.handled = append(q.handled, l.Text())
		return nil
	})
	return c
}

func taking(d time.Duration) func(context.Context, *Letter) error {
	return func(ctx context.Context, _ *Letter) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (q *jobQueue) send(limit time.Duration, text string, options ...SendOption) (Receipt, error) {
	ctx, cancel := context.WithTimeout(q.Context(), limit)
	defer cancel()
	return q.producer.Send(ctx, q.worker.Public(), Text(text), options...)
}

// queue sends the jobs from first up to end with NoWait, and requires that none has to wait.
func (q *jobQueue) queue(first, end int, options ...SendOption) {
	q.Helper()
	for _, job := range numbers(end)[first:] {
		_, err := q.send(time.Millisecond, job, append(options, NoWait())...)
		require.NoError(q, err, "job %s", job)
	}
	synctest.Wait()
}

func numbers(n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprint(i))
	}
	return texts
}

func (q *jobQueue) requireHandled(want ...string) {
	q.Helper()
	time.Sleep(10 * time.Minute)
	q.mu.Lock()
	defer q.mu.Unlock()
	require.Equal(q, want, q.handled)
}

func TestDurableRequiresAStore(t *testing.T) {
	_, err := New(t.Context(), &Config{Identity: testenv.NumberedIdentity(1), Dial: newRig(t).dial, Durable: true, StartOffline: true})
	require.ErrorContains(t, err, "requires Config.Store")
}

func TestDurableBatchOutlastsADeploy(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		time.AfterFunc(15*time.Second, func() { q.startWorker(taking(10 * time.Millisecond)) })
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 3*durableQuota))
		require.NoError(q, err)
		require.NoError(q, q.producer.Flush(q.Context()))
		q.requireHandled(numbers(3 * durableQuota)...)
		require.Equal(q, 1, q.log.count("letters wait until"))
	})
}

func TestDurableLettersOutlastAnOutage(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.startWorker(taking(0))
		for round := range 2 {
			q.db.failFor(5 * time.Minute)
			q.queue(10*round, 10*round+10)
			require.NoError(q, q.producer.Flush(q.Context()))
			q.requireHandled(numbers(10*round + 10)...)
			require.Equal(q, round+1, q.log.count("letters wait until"))
		}
		require.Less(q, q.db.failures.Load(), int64(60))
	}, func(c *Config) { c.RetryTimeout = -1 })
}

func TestDurableLettersWaitForStorage(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		var isFull atomic.Bool
		q.store = fullStore{q.store, &isFull}
		q.limit(relay.DialectLimits{})
		time.Sleep(time.Minute)
		isFull.Store(true)
		q.queue(0, 1)
		time.Sleep(time.Hour)
		isFull.Store(false)
		q.startWorker(taking(0))
		q.requireHandled("0")
	})
}

type fullStore struct {
	inbox.Store
	isFull *atomic.Bool
}

func (s fullStore) Put(ctx context.Context, e *inbox.Entry, quota inbox.Quota, done func(inbox.Result)) {
	if s.isFull.Load() {
		done(inbox.Result{Err: inbox.ErrStorageFull})
		return
	}
	s.Store.Put(ctx, e, quota, done)
}

func TestDurableRefusedJobNeverRuns(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		start := time.Now()
		q.startWorker(func(context.Context, *Letter) error {
			time.Sleep(time.Until(start.Add(time.Minute)))
			return nil
		})
		for i, job := range numbers(durableQuota + 10) {
			receipt, err := q.send(time.Minute, job)
			if i < durableQuota {
				require.NoError(q, err)
				require.Equal(q, Stored, receipt.Status)
			} else {
				require.ErrorIs(q, err, ErrQuota)
				require.NotContains(q, err.Error(), "unknown")
			}
		}
		q.requireHandled(numbers(durableQuota)...)
	})
}

func TestDurableSenderDoesNotWaitForASlowWorker(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.limit(relay.DialectLimits{})
		q.startWorker(taking(500 * time.Millisecond))
		time.Sleep(time.Minute)
		for _, job := range numbers(300) {
			_, err := q.send(time.Millisecond, job)
			require.NoError(q, err)
			time.Sleep(50 * time.Millisecond)
		}
		q.requireHandled(numbers(300)...)
	})
}

func TestDurableFlushWaitsOnlyForTheRelay(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.startWorker(taking(5 * time.Second))
		start := time.Now()
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 15, Until(Read)))
		require.NoError(q, err)
		require.NoError(q, q.producer.Flush(q.Context()))
		require.Zero(q, time.Since(start))
		require.Equal(q, 15, q.inboxLen(q.worker))
	})
}

func TestDurableJobIsNotLateAfterARestart(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.startWorker(taking(time.Second))
		q.queue(0, 1, dueIn(time.Minute))
		require.NoError(q, q.producer.Shutdown(q.Context()))
		q.requireHandled("0")
		q.startProducer()
		time.Sleep(time.Minute)
		require.Empty(q, q.failed.all())
	})
}

func TestDurableErrorsSayWhenTheOutcomeIsUnknown(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		_, err := q.send(time.Hour, "stored", Until(Read), dueIn(time.Minute))
		require.ErrorIs(q, err, ErrDeadline)
		require.ErrorContains(q, err, "outcome is unknown")

		q.stop()
		_, err = q.send(time.Hour, "never sent", dueIn(time.Minute))
		require.Equal(q, ErrDeadline, err)
	})
}

func TestDurableFullQueueMakesTheSenderWait(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.queue(0, durableQuota+1)
		for _, options := range [][]SendOption{{NoWait()}, nil} {
			_, err := q.send(time.Hour, "too many", options...)
			require.ErrorIs(q, err, context.DeadlineExceeded)
		}
		send(q, q.producer, testenv.NumberedIdentity(3), "others are not held up")

		ctx, cancel := context.WithTimeout(q.Context(), time.Minute)
		defer cancel()
		var incomplete *ShutdownError
		require.ErrorAs(q, q.producer.Shutdown(ctx), &incomplete)
		require.Equal(q, ShutdownError{Stored: 1, Err: context.DeadlineExceeded}, *incomplete)

		q.startProducer()
		q.startWorker(taking(0))
		q.requireHandled(numbers(durableQuota + 1)...)
		require.Empty(q, q.failed.all())
	})
}

// The relay repeats a refusal once in each session, even if there is room by then.
func TestDurableOrderSurvivesARememberedRefusal(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.queue(0, durableQuota+1)
		require.NoError(q, q.producer.Close())
		q.startWorker(taking(0))
		time.Sleep(time.Second)
		link := &line{dial: q.dial, down: true}
		q.startProducer(func(c *Config) {
			c.Dial = link.Dial
			c.StartOffline = true
		})
		knowCard(q, q.producer, q.worker)
		time.Sleep(time.Second)
		q.queue(durableQuota+1, durableQuota+5)
		link.up()
		q.requireHandled(numbers(durableQuota + 5)...)
	})
}

func TestDurableOrderSurvivesSlowDeletions(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.store = slowDeleteStore{q.store}
		q.limit(relay.DialectLimits{InboxPerSender: durableQuota})
		q.startWorker(taking(100 * time.Millisecond))
		_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, 100))
		require.NoError(q, err)
		q.requireHandled(numbers(100)...)
	})
}

func TestDurableLetterEnds(t *testing.T) {
	for want, lifetime := range map[error]time.Duration{ErrExpired: 30 * 24 * time.Hour, ErrDeadline: time.Hour} {
		withJobQueue(t, func(q *jobQueue) {
			q.db.down.Store(true)
			q.queue(0, 1, dueIn(lifetime))
			q.skip(7*24*time.Hour + time.Minute)
			require.ErrorIs(q, q.producer.Flush(q.Context()), want)
		})
	}
}

func TestSmallLetterDoesNotOvertakeALargeOne(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.limit(relay.DialectLimits{InboxSenderBytes: 64 << 10})
		time.Sleep(time.Minute)
		large := Raw(make([]byte, 40<<10))
		_, err := q.producer.Send(q.Context(), q.worker.Public(), large)
		require.NoError(q, err)
		require.NoError(q, q.producer.Close())

		// The next producer does not know that the inbox has room only for a small letter.
		var paused sync.WaitGroup
		q.startProducer(filterIncoming(func(*frame.Brep) bool {
			paused.Wait()
			return true
		}))
		send(q, q.producer, q.worker, "first")
		paused.Add(1)
		_, err = q.producer.SendBatch(q.Context(), []Outgoing{{q.worker.Public(), large, nil}, {q.worker.Public(), Text("small"), nil}})
		require.NoError(q, err)
		synctest.Wait()
		paused.Done()
		synctest.Wait()
		worker := q.client(q.worker, nil)
		for _, size := range []int{40 << 10, len("first"), 40 << 10, len("small")} {
			require.Len(q, next(q, worker).Data, size)
		}
		require.Empty(q, q.failed.all())
	})
}

func TestHandlerFailsOnlyItsNewLetter(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		for _, job := range numbers(durableQuota) {
			send(q, q.producer, q.worker, job)
		}
		q.queue(durableQuota, durableQuota+1)
		time.Sleep(time.Hour)
		send(q, q.client(testenv.NumberedIdentity(3), nil), testenv.NumberedIdentity(1), "request")
		start := time.Now()
		for range q.producer.Messages(q.Context()) {
			_, err := q.producer.Send(q.Context(), q.worker.Public(), Text("answer"), NoWait())
			require.ErrorIs(q, err, ErrQuota)
			send(q, q.producer, testenv.NumberedIdentity(4), "the client's room is full, but this recipient has some", NoWait())
			break
		}
		require.InDelta(q, 2*time.Second, time.Since(start), float64(time.Millisecond))
		q.startWorker(taking(0))
		q.requireHandled(numbers(durableQuota + 1)...)
	}, func(c *Config) { c.KeptMessages = 1 })
}

func TestDurableMemberWithoutRoomHoldsUpNoGroup(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		q.queue(0, durableQuota+1)
		owner := testenv.NumberedIdentity(1)
		other := q.client(testenv.NumberedIdentity(3), takeFrom(owner))
		ctx, cancel := context.WithTimeout(q.Context(), time.Second)
		defer cancel()
		g, err := q.producer.NewGroup(ctx)
		require.NoError(q, err)
		require.NoError(q, g.Add(ctx, q.worker.Public(), other.Key()))
		synctest.Wait()
		require.Len(q, other.Groups(), 1)
		for err == nil {
			err = g.Share(ctx)
		}
		require.ErrorIs(q, err, ErrQuota, "what waits for one member is limited")

		time.Sleep(time.Hour)
		worker := q.startWorker(taking(0), takeFrom(owner))
		q.requireHandled(numbers(durableQuota + 1)...)
		require.Len(q, worker.Groups(), 1)
	})
}

func TestDurableAtARelayInMemory(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		require.Zero(q, q.log.count("in memory"))
		q.dialect.Durable = false
		q.limit(relay.DialectLimits{})
		time.Sleep(time.Minute)
		send(q, q.producer, q.worker, "sealed")
		send(q, q.producer, q.worker, "signed", Signed())
		q.store = inbox.NewMemory(nil)
		q.limit(relay.DialectLimits{})
		q.startWorker(taking(0))
		q.requireHandled("sealed", "signed")
		require.Empty(q, q.producer.Pending())
		require.Equal(q, 1, q.log.count("in memory"))
	})
}

func TestDurableWorkerStopsWhenItMayBeReplaced(t *testing.T) {
	for _, workers := range []string{"stop", "finish"} {
		t.Run(workers, func(t *testing.T) {
			withJobQueue(t, func(q *jobQueue) {
				var causes []error
				work := func(ctx context.Context, l *Letter) error {
					if l.Text() == "lock" {
						return nil
					}
					err := taking(10*time.Second)(ctx, l)
					if err != nil {
						causes = append(causes, context.Cause(ctx))
					}
					if workers == "finish" {
						return nil
					}
					return err
				}
				link := &line{dial: q.dial}
				isReplica := allOf(shared, emptyStore, func(c *Config) { c.Durable = true })
				q.startWorker(work, isReplica, func(c *Config) { c.Dial = link.Dial })
				send(q, q.producer, q.worker, "unlock")
				send(q, q.producer, q.worker, "lock")
				time.Sleep(time.Second)
				if workers == "stop" {
					spare := q.startWorker(work, isReplica)
					link.cut()
					q.requireHandled("unlock", "lock")
					require.NoError(q, spare.Close())
				} else {
					link.cut()
				}
				link.up()
				send(q, q.producer, q.worker, "again")
				q.requireHandled("unlock", "lock", "again")
				assert.Equal(q, []error{errTakenBack}, causes)
			})
		})
	}
}

func TestDurableHandlerGetsALetterAgainThatCameBackMeanwhile(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		link := &line{dial: q.dial}
		q.startWorker(func(ctx context.Context, l *Letter) error {
			if l.Text() == "0" && l.Attempt == 1 {
				time.Sleep(time.Minute)
			}
			return ctx.Err()
		}, shared, emptyStore, func(c *Config) {
			c.Durable = true
			c.Dial = link.Dial
		})
		q.queue(0, 3)
		link.cut()
		link.up()
		q.requireHandled(numbers(3)...)
	})
}

// A store that fails leaves entries behind, which the worker would otherwise get only at its next login.
func TestLeftoversDoNotFillTheQuota(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		var deletions database
		q.store = undeletableStore{q.store, &deletions}
		q.limit(relay.DialectLimits{InboxPerSender: durableQuota})
		time.Sleep(time.Minute)
		q.startWorker(taking(0))
		deletions.failFor(time.Minute)
		q.queue(0, durableQuota)
		time.Sleep(2 * time.Minute)
		q.queue(durableQuota, durableQuota+1)
		q.requireHandled(numbers(durableQuota + 1)...)
	})
}

type undeletableStore struct {
	inbox.Store
	db *database
}

func (s undeletableStore) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	if err := s.db.query(); err != nil {
		return 0, err
	}
	return s.Store.Delete(ctx, to, seqs...)
}

// A client that restarts cannot count what it has left in the inbox.
func TestDurableOrderSurvivesARestartAtAFullQueue(t *testing.T) {
	for name, restored := range map[string]int{"with pending letters": 10, "without": 0} {
		t.Run(name, func(t *testing.T) {
			withJobQueue(t, func(q *jobQueue) {
				q.queue(0, durableQuota)
				q.stop()
				require.NoError(q, q.producer.Close())
				q.startProducer(func(c *Config) { c.StartOffline = true })
				knowCard(q, q.producer, q.worker)
				q.queue(durableQuota, durableQuota+restored)
				require.NoError(q, q.producer.Close())
				q.store = slowPutStore{q.store}
				q.start()
				q.startWorker(taking(25 * time.Millisecond))
				time.Sleep(30 * time.Millisecond)
				q.startProducer()
				time.Sleep(30 * time.Millisecond)
				_, err := q.producer.SendBatch(q.Context(), batchTo(q.worker, durableQuota+10)[durableQuota+restored:])
				require.NoError(q, err)
				q.requireHandled(numbers(durableQuota + 10)...)
			})
		})
	}
}

// A slowPutStore gives a recipient the time to make room between two letters that were sent together.
type slowPutStore struct{ inbox.Store }

func (s slowPutStore) Put(ctx context.Context, e *inbox.Entry, quota inbox.Quota, done func(inbox.Result)) {
	time.Sleep(10 * time.Millisecond)
	s.Store.Put(ctx, e, quota, done)
}

// The relay deletes an unreadable letter before it stores its replacement, so another letter can take the room in between.
func TestDurableResealedLettersDoNotWaitForOneAnother(t *testing.T) {
	withJobQueue(t, func(q *jobQueue) {
		var refused atomic.Pointer[relay.ID]
		q.store = refusingStore{q.store, &refused}
		q.limit(relay.DialectLimits{})
		q.visit(q.worker, emptyStore)
		time.Sleep(time.Minute)
		first := send(q, q.producer, q.worker, "first")
		send(q, q.producer, q.worker, "second")
		refused.Store(new(relay.ID(first.ID)))
		filter := filterIncoming(func(f *frame.Brep) bool {
			if f.Type == frame.TypeSealed {
				time.Sleep(time.Second) // so that the first is refused before the second is resealed
			}
			return true
		})
		q.startWorker(taking(0), emptyStore, filter)
		q.requireHandled("second")
		send(q, q.producer, q.worker, "third")
		require.Len(q, q.producer.Pending(), 1)
		refused.Store(nil)
		q.requireHandled("second", "third", "first")
	})
}

// A refusingStore has no room for the letter with one ID.
type refusingStore struct {
	inbox.Store
	id *atomic.Pointer[relay.ID]
}

func (s refusingStore) Put(ctx context.Context, e *inbox.Entry, quota inbox.Quota, done func(inbox.Result)) {
	if id := s.id.Load(); id != nil && *id == e.ID {
		done(inbox.Result{Err: inbox.ErrSenderQuota})
		return
	}
	s.Store.Put(ctx, e, quota, done)
}
