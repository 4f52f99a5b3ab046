package client

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func dueIn(d time.Duration) SendOption { return Deadline(time.Now().Add(d)) }

func TestLateLettersAreDiscarded(t *testing.T) {
	const late = 90 * time.Second // after the deadline, but before the relay drops the letter
	for name, c := range map[string]struct {
		absent, busy time.Duration
		config       func(*Config)
	}{
		"at the relay":          {absent: late},
		"in the client's queue": {busy: late},
		"slow clock":            {absent: late, config: skewed(-time.Hour)},
		"fast clock":            {config: skewed(2 * time.Minute)},
		"slow clock, and the relay's time comes after the letter": {absent: late, config: func(cfg *Config) {
			skewed(-time.Hour)(cfg)
			cfg.StartOffline = true
			cfg.Trace = &Trace{Connected: func(handshake.Relay) { time.Sleep(time.Second) }}
			filterIncoming(func(f *frame.Brep) bool {
				if f.Type == frame.TypeResponse {
					time.Sleep(time.Second)
				}
				return true
			})(cfg)
		}},
		"held back by a relay that lies about the time": {absent: late, config: filterIncoming(func(f *frame.Brep) bool {
			f.Payload = bytes.Replace(f.Payload, []byte(`"time":9`), []byte(`"time":8`), 1)
			return f.Type != frame.TypeWaited
		})},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				revoked, trace := revocations()
				a, bob := r.client(testenv.NumberedIdentity(1), trace), testenv.NumberedIdentity(2)
				deadline := time.Now().Add(time.Hour)
				send(t, a, bob, "unlock", dueIn(61*time.Second))
				_, err := a.Send(t.Context(), bob.Public(), File("plan", []byte("in time")), Deadline(deadline))
				require.NoError(t, err)
				time.Sleep(c.absent)
				b := r.client(bob, c.config)
				time.Sleep(c.busy)

				l := next(t, b)
				require.Equal(t, "plan: in time", l.Name+": "+l.Text())
				require.WithinDuration(t, deadline, l.Deadline, time.Millisecond)
				time.Sleep(10 * time.Second)
				require.Len(t, revoked, 1)
				require.ErrorIs(t, <-revoked, ErrDeadline)
				require.Zero(t, r.inboxLen(bob))
				require.EqualValues(t, 1, b.Stats().Dropped)
			})
		})
	}
}

func TestCorrectedClockMakesNothingLate(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var behind atomic.Int64
		behind.Store(int64(time.Hour))
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, func(c *Config) {
			c.Now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		})
		behind.Store(0)
		send(t, r.client(testenv.NumberedIdentity(1), nil), bob, "unlock", dueIn(time.Minute))
		require.Equal(t, "unlock", next(t, b).Text())
	})
}

func TestOutboxStopsAtTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		config := func(c *Config) {
			c.Store = state
			c.PendingMessages = 2
		}
		a := r.client(alice, config)
		knowCard(t, a, bob)
		r.stop()
		synctest.Wait()
		failsInTime := func() {
			deadline := time.Now().Add(5 * time.Second)
			_, err := a.Send(t.Context(), bob.Public(), Text("x"), Deadline(deadline))
			require.ErrorIs(t, err, ErrDeadline)
			require.WithinDuration(t, deadline, time.Now(), time.Second)
		}
		failsInTime()
		send(t, a, bob, "late", dueIn(time.Minute), NoWait())
		send(t, a, bob, "in time", dueIn(time.Hour), NoWait())
		failsInTime() // while it waits for room
		require.NoError(t, a.Close())

		time.Sleep(time.Minute)
		a = r.start().client(alice, config)
		require.ErrorIs(t, a.Flush(t.Context()), ErrDeadline)
		require.Equal(t, 1, r.inboxLen(bob))
		require.Equal(t, "in time", next(t, r.client(bob, nil)).Text())
	})
}

func TestHandlerMayOutlastTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		revoked, trace := revocations()
		a, bob := r.client(testenv.NumberedIdentity(1), trace), testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		send(t, a, bob, "x", dueIn(time.Second))
		for range b.Messages(t.Context()) {
			time.Sleep(5 * time.Second)
			break
		}
		synctest.Wait()
		require.Empty(t, revoked)
		require.Empty(t, a.Pending())
	})
}

func TestResealedLetterKeepsItsDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		deadline := time.Now().Add(time.Hour)
		send(t, r.client(testenv.NumberedIdentity(1), nil), bob, "x", Deadline(deadline))
		require.WithinDuration(t, deadline, next(t, r.client(bob, emptyStore)).Deadline, time.Millisecond)
	})
}

func TestInvalidDeadlinesAndKeys(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		fails := func(want error, options ...SendOption) {
			t.Helper()
			_, err := a.Send(t.Context(), bob.Public(), Text("x"), options...)
			require.ErrorIs(t, err, want)
			_, err = a.Publish(t.Context(), "topic", nil, options...)
			require.ErrorIs(t, err, errNeedsSealing)
		}
		fails(errInvalidDeadline, Deadline(time.Time{}))
		fails(errInvalidDeadline, Deadline(time.Unix(time.Now().UnixMilli(), 0)))
		fails(ErrDeadline, dueIn(0))
		fails(errNeedsSealing, dueIn(time.Hour), Signed())
		fails(errInvalidKey, IdempotencyKey(""))
		fails(errInvalidKey, IdempotencyKey(strings.Repeat("k", 1025)))
		fails(errNeedsSealing, IdempotencyKey("k"), Clear())
		require.Zero(t, r.inboxLen(bob))
	})
}

func FuzzDeadline(f *testing.F) {
	for _, inner := range []crypto.Content{Text("x").Content, File("name", nil).Content, {Type: noticeType}} {
		wrapped, err := wrapDeadline(inner, time.UnixMilli(1e12))
		require.NoError(f, err)
		f.Add(wrapped.Data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		inner, deadline, err := unwrapDeadline(data)
		if err != nil {
			return
		}
		require.LessOrEqual(t, inner.Type, crypto.File)
		again, err := wrapDeadline(inner, deadline)
		require.NoError(t, err)
		if inner.Type != crypto.File { // whose name may have been escaped
			require.Equal(t, data, again.Data)
		}
	})
}
