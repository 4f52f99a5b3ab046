package client

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

var errDatabase = errors.New("the database is down")

// A database stands for what the hooks and the store of a relay depend on.
type database struct {
	down     atomic.Bool
	failures atomic.Int64
}

func (d *database) query() error {
	if !d.down.Load() {
		return nil
	}
	d.failures.Add(1)
	return errDatabase
}

func (d *database) failFor(duration time.Duration) {
	d.down.Store(true)
	time.AfterFunc(duration, func() { d.down.Store(false) })
}

func (d *database) sendHook(context.Context, relay.SendInfo) error { return d.query() }
func (d *database) joinHook(context.Context, relay.JoinInfo) error { return d.query() }

type databaseStore struct {
	inbox.Store
	db *database
}

func (s databaseStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	err := s.db.query()
	if err != nil {
		done(inbox.Result{Err: err})
		return
	}
	s.Store.Put(ctx, e, q, done)
}

type databaseState struct {
	inbox.State
	db *database
}

func (s databaseState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if err := s.db.query(); err != nil {
		return nil, false, err
	}
	return s.State.Get(ctx, bucket, key)
}

// failedMessages collects the errors of Trace.Settled and Trace.Revoked.
type failedMessages struct {
	mu   sync.Mutex
	errs []error
}

func (f *failedMessages) watch(c *Config) {
	add := func(_ crypto.PublicKey, _ Receipt, err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if err != nil {
			f.errs = append(f.errs, err)
		}
	}
	c.Trace = &Trace{Settled: add, Revoked: add}
}

func (f *failedMessages) all() []error {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.errs
}

func nextOf(t *testing.T, messages func(func(*Publication, error) bool)) *Publication {
	t.Helper()
	for p, err := range messages {
		require.NoError(t, err)
		return p
	}
	return nil
}

func TestLettersOutlastOutage(t *testing.T) {
	for _, part := range []string{"policy", "store"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var db database
				var failed failedMessages
				r := newRig(t)
				if part == "policy" {
					r.policy.Send = db.sendHook
				} else {
					r.store = databaseStore{r.store, &db}
				}
				sender := r.start().client(testenv.Identity(t), failed.watch)
				to := testenv.Identity(t)

				db.failFor(time.Minute)
				start := time.Now()
				for i := range 20 {
					send(t, sender, to, strconv.Itoa(i), NoWait())
					time.Sleep(time.Second)
					if i == 10 {
						r.stop()
						r.start()
					}
				}
				require.Less(t, time.Since(start), 25*time.Second, "Send has waited for the outage")
				time.Sleep(2 * time.Minute)

				require.Empty(t, failed.all())
				require.LessOrEqual(t, db.failures.Load(), int64(30))
				recipient := r.client(to, nil)
				for i := range 20 {
					require.Equal(t, strconv.Itoa(i), string(next(t, recipient).Data))
				}
			})
		})
	}
}

func TestOnlyNoWaitRetriesTheLookupOfACard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.state = databaseState{inbox.NewMemoryState(nil), &db}
		sender := r.start().client(testenv.Identity(t), nil)
		to := testenv.Identity(t)
		recipient := r.client(to, nil)
		synctest.Wait()

		db.failFor(10 * time.Second)
		start := time.Now()
		_, err := sender.Send(t.Context(), to.Public(), Text("awaited"))
		require.ErrorIs(t, err, ErrTemporary)
		require.Zero(t, time.Since(start))

		receipt := send(t, sender, to, "queued", NoWait())
		letter := next(t, recipient)
		require.Equal(t, "queued", letter.Text())
		require.Equal(t, receipt.ID, letter.ID)
		none(t, recipient)
	})
}

func TestLettersDoNotOvertakeASlowFailure(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, 6 * time.Second} { // the second exceeds the HookTimeout
		synctest.Test(t, func(t *testing.T) {
			var db database
			r := newRig(t)
			r.policy.Send = func(context.Context, relay.SendInfo) error {
				err := db.query()
				if err != nil {
					time.Sleep(delay)
				}
				return err
			}
			sender := r.start().client(testenv.Identity(t), nil)
			to := testenv.Identity(t)
			recipient := r.client(to, nil)
			db.failFor(1500 * time.Millisecond)
			for i := range 10 {
				send(t, sender, to, strconv.Itoa(i), NoWait())
			}
			send(t, sender, to, "10") // its caller does not get the failure of another letter
			require.NoError(t, sender.Flush(t.Context()))
			for i := range 11 {
				require.Equal(t, strconv.Itoa(i), string(next(t, recipient).Data))
			}
			time.Sleep(delay) // for the hook
		})
	}
}

func TestFileOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		var calls atomic.Int64
		r := newRig(t)
		r.policy.Send = func(context.Context, relay.SendInfo) error {
			if !db.down.Load() && calls.Add(1)%3 == 2 { // for controls as well as parts
				db.failFor(1500 * time.Millisecond)
			}
			return db.query()
		}
		dir := t.TempDir()
		sender := r.start().client(testenv.Identity(t), nil)
		recipient := r.client(testenv.Identity(t), func(c *Config) {
			c.Files = &FilePolicy{Accept: SaveTo(dir, SaveLimits{Size: 10 << 20})}
		})
		content := bytes.NewReader(make([]byte, 2<<20))
		require.NoError(t, sender.SendFile(t.Context(), recipient.Key(), FileSource{Name: "map", Size: content.Size(), Content: content}))
		require.FileExists(t, filepath.Join(dir, "map"))
		require.NotZero(t, db.failures.Load())
	})
}

func TestHandedLettersOutlastOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		var failed failedMessages
		r := newRig(t)
		r.store = databaseStore{r.store, &db}
		sender := r.start().client(testenv.Identity(t), failed.watch)
		to := testenv.Identity(t)
		recipient := r.client(to, nil)
		synctest.Wait() // until the session has read its inbox, letters are stored instead
		for i := range 3 {
			require.Equal(t, Handed, send(t, sender, to, strconv.Itoa(i), Signed()).Status)
		}
		db.failFor(5 * time.Second)
		require.NoError(t, recipient.Close()) // the relay cannot store what it gets back
		time.Sleep(time.Minute)

		require.Empty(t, failed.all())
		recipient = r.client(to, nil)
		for i := range 3 {
			require.Equal(t, strconv.Itoa(i), string(next(t, recipient).Data))
		}
	})
}

// The relay remembers the refusal of the first letter, and has never seen the others.
func TestClientRestartsAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.policy.Send = db.sendHook
		from, to := testenv.Identity(t), testenv.Identity(t)
		state := inbox.NewMemoryState(nil)
		withStore := func(c *Config) { c.Store = state }
		sender := r.start().client(from, withStore)
		db.down.Store(true)
		for i := range 3 {
			send(t, sender, to, strconv.Itoa(i), NoWait())
			synctest.Wait()
		}
		require.NoError(t, sender.Close())

		db.down.Store(false)
		r.client(from, withStore)
		recipient := r.client(to, nil)
		for i := range 3 {
			require.Equal(t, strconv.Itoa(i), string(next(t, recipient).Data))
		}
	})
}

func TestPolicyRefusesWithPlainError(t *testing.T) {
	for configured, want := range map[time.Duration]time.Duration{2 * time.Minute: 2 * time.Minute, 10 * time.Second: 10 * time.Second, -1: 0} {
		synctest.Test(t, func(t *testing.T) {
			var failed failedMessages
			r := newRig(t)
			r.policy.Send = func(_ context.Context, i relay.SendInfo) error {
				if i.Size > 5000 {
					return errors.New("too long")
				}
				return nil
			}
			sender := r.start().client(testenv.Identity(t), func(c *Config) {
				failed.watch(c)
				c.RetryTimeout = configured
			})
			to := testenv.Identity(t)
			recipient := r.client(to, nil)
			long := string(make([]byte, 6000))

			start := time.Now()
			_, err := sender.Send(t.Context(), to.Public(), Text(long))
			require.True(t, isRefused(err, frame.CodeInternal), "a waiting call gets the failure: %v", err)
			for _, text := range []string{long, "1", long, "2"} {
				send(t, sender, to, text, NoWait())
				time.Sleep(200 * time.Millisecond)
			}
			send(t, sender, testenv.Identity(t), "others do not wait")
			require.Less(t, time.Since(start), 2*time.Second)

			require.Equal(t, "1", string(next(t, recipient).Data))
			require.Equal(t, "2", string(next(t, recipient).Data))
			require.WithinRange(t, time.Now(), start.Add(want), start.Add(want+5*time.Second))
			require.Len(t, failed.all(), 2)
		})
	}
}

func TestReadersOutlastOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		var failed failedMessages
		r := newRig(t)
		r.policy = relay.Policy{Subscribe: db.joinHook, Join: db.joinHook}
		c := r.start().client(testenv.Identity(t), failed.watch)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		sub, err := c.Subscribe(ctx, "news")
		require.NoError(t, err)
		room, err := c.JoinRoom(ctx, "lobby")
		require.NoError(t, err)

		for range 3 { // each outage has the whole timeout
			r.stop()
			db.failFor(time.Minute)
			_, err = room.Send(ctx, []byte("waits for the room"), NoWait())
			require.NoError(t, err)
			r.start()
			require.True(t, nextOf(t, sub.Messages(ctx)).Gap)
			require.True(t, nextOf(t, room.Messages(ctx)).Gap)
			time.Sleep(time.Minute)
			require.Empty(t, failed.all())
			require.Empty(t, c.Pending())
		}

		r.stop()
		db.down.Store(true)
		r.start()
		start := time.Now()
		for _, err := range sub.Messages(ctx) {
			require.True(t, isRefused(err, frame.CodeInternal), err)
		}
		require.WithinDuration(t, start.Add(2*time.Minute), time.Now(), 5*time.Second)
	})
}

func TestPublicationsOutlastOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db database
		r := newRig(t)
		r.policy.Publish = db.sendHook
		publisher := r.start().client(testenv.Identity(t), nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		sub, err := r.client(testenv.Identity(t), nil).Subscribe(ctx, "news")
		require.NoError(t, err)

		db.failFor(2500 * time.Millisecond)
		for i := range 8 {
			_, err := publisher.Publish(ctx, "news", []byte{byte(i)}, NoWait())
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		for i := range 8 {
			require.Equal(t, []byte{byte(i)}, nextOf(t, sub.Messages(ctx)).Data)
		}
	})
}

func TestOrderSurvivesFailedCopiesOfUnreadLetters(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var db database
		r.store = databaseStore{r.store, &db}
		r.limit(relay.DialectLimits{})
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		stalled := r.client(bob, nil)
		send(t, a, bob, "first", Signed()) // which a relay in memory hands over without storing it
		db.failFor(12 * time.Second)       // the relay stores a copy after 10 s
		time.Sleep(5 * time.Second)
		send(t, a, bob, "second", Signed())
		time.Sleep(time.Minute)
		require.NoError(t, stalled.Close())

		b := r.client(bob, nil)
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, "second", next(t, b).Text())
	})
}
