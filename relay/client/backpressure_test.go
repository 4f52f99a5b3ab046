package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"strings"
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
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// senderQuota returns the relay's default for InboxPerSender, or less in a quick run.
func senderQuota() int { return scaled(1000) }

// A worker handles numbered jobs slowly, and checks each sender's order.
type worker struct {
	mu   sync.Mutex
	next map[crypto.PublicKey]int
}

func (w *worker) run(t *testing.T, c *Client, each time.Duration) *worker {
	if w.next == nil {
		w.next = make(map[crypto.PublicKey]int)
	}
	go func() {
		_ = c.Handle(t.Context(), func(ctx context.Context, l *Letter) error {
			select {
			case <-time.After(each):
			case <-c.Done():
				return ErrClosed
			case <-ctx.Done():
				return ctx.Err()
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			require.Equal(t, w.next[l.From], int(binary.BigEndian.Uint32(l.Data)))
			w.next[l.From]++
			return nil
		})
	}()
	return w
}

func (w *worker) done() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, count := range w.next {
		n += count
	}
	return n
}

// sendJobs sends the jobs numbered from first up to end with NoWait.
func sendJobs(t *testing.T, c *Client, to *crypto.Identity, first, end, size int, o ...SendOption) {
	for n := first; n < end; n++ {
		job := append(binary.BigEndian.AppendUint32(nil, uint32(n)), make([]byte, size)...)
		_, err := c.Send(t.Context(), to.Public(), Raw(job), append(o, NoWait())...)
		assert.NoError(t, err)
	}
}

// countFailures makes a Client count the letters that fail after Send has returned.
func countFailures(n *atomic.Int32) func(*Config) {
	count := func(_ crypto.PublicKey, _ Receipt, err error) {
		if err != nil && err != ErrClosed {
			n.Add(1)
		}
	}
	return func(c *Config) { c.Trace = &Trace{Settled: count, Revoked: count} }
}

// withQuota starts a durable relay with the given limits.
func withQuota(t *testing.T, l relay.DialectLimits) *rig {
	r := newRig(t)
	r.dialect.Durable, r.state = true, inbox.NewMemoryState(nil)
	r.limits.Dialects = map[string]relay.DialectLimits{"brep": l}
	return r.start()
}

func TestReaderSlowsSender(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		limits        relay.DialectLimits
		senders, jobs int
		size          int
		each          time.Duration
		sealed        bool
	}{
		"default limits":   {senders: 1, jobs: few(3000), each: 5 * time.Millisecond, sealed: true},
		"slow jobs":        {limits: relay.DialectLimits{InboxPerSender: senderQuota()}, senders: 1, jobs: scaled(1600), each: 8 * time.Second},
		"large jobs":       {senders: 1, jobs: 24, size: 3 << 20, each: time.Second},
		"small quota":      {limits: relay.DialectLimits{InboxPerSender: 5}, senders: 1, jobs: scaled(1600), each: time.Second},
		"several senders":  {limits: relay.DialectLimits{InboxPerSender: senderQuota(), InboxMessages: 4 * senderQuota()}, senders: 6, jobs: scaled(1100), each: 100 * time.Millisecond},
		"one letter a try": {limits: relay.DialectLimits{InboxPerSender: 1}, senders: 1, jobs: scaled(1400), each: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, bob, carol := withQuota(t, c.limits), testenv.NumberedIdentity(100), testenv.NumberedIdentity(101)
				w := new(worker).run(t, r.client(bob, nil), c.each)
				r.client(carol, nil)
				var options []SendOption
				if !c.sealed {
					options = append(options, Clear())
				}
				var failed atomic.Int32
				var senders sync.WaitGroup
				for i := range c.senders {
					alice := r.client(testenv.NumberedIdentity(byte(i+1)), countFailures(&failed))
					// A sender holds letters back only once a receipt has shown that the recipient is present. Before
					// that, a burst can overrun a small quota, and a refused letter fails if a later one is accepted.
					sendJobs(t, alice, bob, 0, 1, c.size, options...)
					time.Sleep(100 * time.Millisecond)
					senders.Go(func() {
						sendJobs(t, alice, bob, 1, c.jobs, c.size, options...)
						// A relay reports a letter as read before it deletes the letter, so the last job may be refused once.
						assert.NoError(t, alice.Flush(t.Context()))
					})
					time.Sleep(time.Second)
					start := time.Now()
					send(t, alice, carol, "not held up")
					assert.Less(t, time.Since(start), time.Second)
				}
				senders.Wait()
				time.Sleep(time.Duration(c.senders*c.jobs) * c.each)
				assert.Zero(t, failed.Load())
				assert.Equal(t, c.senders*c.jobs, w.done())
			})
		})
	}
}

func TestQuotaWithoutAReader(t *testing.T) {
	testenv.Medium(t)
	for _, connected := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, bob := withQuota(t, relay.DialectLimits{}), testenv.NumberedIdentity(2)
			if connected {
				r.client(bob, nil)
			}
			alice, start := r.client(testenv.NumberedIdentity(1), nil), time.Now()
			var err error
			for n := 0; err == nil; n++ {
				require.Less(t, n, 3000)
				_, err = alice.Send(t.Context(), bob.Public(), Text("job"), Clear())
			}
			assert.True(t, isRefused(err, frame.CodeQuota), err)
			assert.ErrorContains(t, err, "brep-inbox-per-sender")
			if connected {
				assert.InDelta(t, 11, time.Since(start).Seconds(), 1)
			} else {
				assert.Less(t, time.Since(start), time.Second)
			}
		})
	}
}

// The sender's next run knows nothing of the letters that fill its quota.
func TestQuotaFilledByAnEarlierRun(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		r, bob := withQuota(t, relay.DialectLimits{}), testenv.NumberedIdentity(2)
		var failed atomic.Int32
		alice := r.client(testenv.NumberedIdentity(1), countFailures(&failed))
		sendJobs(t, alice, bob, 0, 1000, 0, Clear())
		time.Sleep(time.Second)
		require.NoError(t, alice.Close())

		w := new(worker).run(t, r.client(bob, nil), 2*time.Second)
		time.Sleep(time.Second / 2)
		sendJobs(t, r.client(testenv.NumberedIdentity(1), countFailures(&failed)), bob, 1000, 1600, 0, Clear())
		time.Sleep(time.Hour)
		assert.Zero(t, failed.Load())
		assert.Equal(t, 1600, w.done())
	})
}

func TestJobQueueThroughRestarts(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		r, bob, store := withQuota(t, relay.DialectLimits{}), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		withStore := func(c *Config) { c.Store = store }
		receiver := r.client(bob, withStore)
		w := new(worker).run(t, receiver, 20*time.Millisecond)
		var failed atomic.Int32
		go sendJobs(t, r.client(testenv.NumberedIdentity(1), countFailures(&failed)), bob, 0, 4000, 0, Clear())

		time.Sleep(5*time.Second + time.Millisecond)
		r.stopFor(20 * time.Second)
		r.start()
		time.Sleep(30*time.Second + time.Millisecond)
		require.NoError(t, receiver.Close())
		require.Less(t, w.done(), 3000)
		time.Sleep(8 * time.Second)
		w.run(t, r.client(bob, withStore), 20*time.Millisecond)
		time.Sleep(2 * time.Minute)
		assert.Zero(t, failed.Load())
		assert.Equal(t, 4000, w.done())
	})
}

// Each side floods the other, and waits in its handler for the receipt of each answer.
func TestHandlersAnswerEachOther(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		const hops = 3
		quota := max(senderQuota(), 400) // above windowLetters
		letters := quota * 3 / 2
		r, ids := withQuota(t, relay.DialectLimits{InboxPerSender: quota}), []*crypto.Identity{testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)}
		var failed, finished atomic.Int32
		clients := []*Client{r.client(ids[0], countFailures(&failed)), r.client(ids[1], countFailures(&failed))}
		for i, c := range clients {
			go func() {
				time.Sleep(time.Second)
				for l, err := range c.Messages(t.Context()) {
					if err != nil {
						return
					}
					time.Sleep(time.Duration(1+4*i) * time.Millisecond)
					if len(l.Data) == 4+hops {
						finished.Add(1)
					} else if _, err := c.Send(t.Context(), l.From, Raw(append(l.Data, 0)), Clear()); err != nil {
						failed.Add(1)
					}
				}
			}()
			go sendJobs(t, c, ids[1-i], 0, letters, 0, Clear())
		}
		time.Sleep(time.Duration(letters) * (hops + 1) * 7 * time.Millisecond)
		assert.Zero(t, failed.Load())
		assert.EqualValues(t, 2*letters, finished.Load())
	})
}

// Each side queues more than the quota before a receipt can tell it that the other is connected.
func TestHandlersAnswerEachOtherBeforeTheFirstReceipt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quota, letters = 64, 100
		r := withQuota(t, relay.DialectLimits{InboxPerSender: quota})
		r.stop()
		r.store = slowPutStore{r.store}
		r.start()
		ids := []*crypto.Identity{testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)}
		clients := []*Client{r.client(ids[0], nil), r.client(ids[1], nil)}
		time.Sleep(time.Second) // they learn the quota

		var answers atomic.Int32
		for i, c := range clients {
			go sendJobs(t, c, ids[1-i], 0, letters, 0, Clear())
			go func() {
				_ = c.Handle(t.Context(), func(ctx context.Context, l *Letter) error {
					if string(l.Data) == "answer" {
						answers.Add(1)
						return nil
					}
					_, err := c.Send(ctx, l.From, Raw([]byte("answer")), Clear())
					assert.NoError(t, err)
					return nil
				})
			}()
		}
		time.Sleep(time.Minute)
		assert.EqualValues(t, 2*letters, answers.Load())
	})
}

// The last part of the quota is reserved for handlers only while the recipient may be connected.
func TestWholeQuotaIsQueuedForAnAbsentRecipient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quota = 64
		r := withQuota(t, relay.DialectLimits{InboxPerSender: quota})
		r.stop()
		r.store = slowPutStore{r.store}
		r.start()
		dial, losesLetters := r.losing(frame.TypeData)
		alice := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.Dial = dial })
		time.Sleep(time.Second) // she learns the quota

		bob := testenv.NumberedIdentity(2)
		_, err := alice.Send(t.Context(), bob.Public(), Text("first"), Clear())
		require.NoError(t, err)
		start := time.Now()
		sendJobs(t, alice, bob, 1, quota, 0, Clear())
		assert.Zero(t, time.Since(start), "the last letters have waited for a receipt")
		require.NoError(t, alice.Flush(t.Context()))

		losesLetters.Store(true)
		var isQueued atomic.Bool
		go func() {
			sendJobs(t, alice, testenv.NumberedIdentity(3), 0, quota, 0, Clear())
			isQueued.Store(true)
		}()
		synctest.Wait()
		require.False(t, isQueued.Load())
		r.stop()
		time.Sleep(time.Second)
		assert.True(t, isQueued.Load(), "the last letters wait for a receipt although the client is offline")
	})
}

func TestUnobservedFailureIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := withQuota(t, relay.DialectLimits{InboxPerSender: 1})
		alice := r.client(testenv.NumberedIdentity(1), func(c *Config) {
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			c.RetryTimeout = -1
		})
		sendJobs(t, alice, testenv.NumberedIdentity(2), 0, 5, 0)
		synctest.Wait()
		assert.Equal(t, 3, strings.Count(log.String(), "brep-inbox-per-sender"), log.String())
		assert.Contains(t, log.String(), "failures=4")
	})
}

func TestUnobservedRevocationIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r, bob := newRig(t), testenv.NumberedIdentity(2)
		r.store = inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 1})
		r.start()
		alice := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		reader := r.client(bob, nil)
		synctest.Wait() // until the relay has found Bob's inbox empty, since it has no room to queue the letter
		send(t, alice, bob, "handed, but never read", Clear())
		require.NoError(t, reader.Close())
		time.Sleep(time.Minute)
		synctest.Wait() // the client writes to the log
		assert.NotContains(t, log.String(), "set Trace.Revoked", "it is still sent again")
		r.skip(outbox.RetryTime)
		alice.Close()
		assert.Contains(t, log.String(), "set Trace.Revoked")
	})
}
