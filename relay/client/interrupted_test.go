package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
	"github.com/sotto-relay/sotto/transport"
)

// A losingConn loses the outgoing frames of one type while on is set.
type losingConn struct {
	transport.Conn
	lost frame.Type
	on   *atomic.Bool
}

func (c losingConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	rest := slices.DeleteFunc(slices.Clone(msgs), func(m []byte) bool {
		return c.on.Load() && frame.Type(m[frame.BrepTypeOffset]) == c.lost
	})
	_, err := c.Conn.Write(k, rest)
	return len(msgs), err
}

func (r *rig) losing(lost frame.Type) (transport.Dialer, *atomic.Bool) {
	on := new(atomic.Bool)
	return func(ctx context.Context) (transport.Conn, error) {
		c, err := r.dial(ctx)
		return losingConn{c, lost, on}, err
	}, on
}

func mustStore(t *testing.T, c *Client, to *crypto.Identity, f FileSource) {
	t.Helper()
	status, err := c.SendOrStoreFile(t.Context(), to.Public(), f)
	require.NoError(t, err)
	require.Equal(t, Stored, status)
}

func TestSenderRestartsWhileResealing(t *testing.T) {
	for _, kind := range []string{"text", "file"} {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.dialect.Durable = true
				alice, bob, store, keys := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil), inbox.NewMemoryState(nil)
				r.visit(bob, emptyStore)
				dial, lose := r.losing(frame.TypeSealed)
				a := r.client(alice, func(c *Config) { c.Store, c.Dial = store, dial })
				if kind == "text" {
					send(t, a, bob, "x")
				} else {
					mustStore(t, a, bob, source("f", content(1)))
				}
				lose.Store(true)
				r.visit(bob, func(c *Config) { c.Store = keys })
				require.Equal(t, kind == "file", a.Close() != nil, "it drops a resealed part")

				revoked, trace := revocations()
				r.visit(alice, func(c *Config) { c.Store = store; trace(c) })
				if kind == "text" {
					require.Equal(t, "x", next(t, r.client(bob, func(c *Config) { c.Store = keys })).Text())
					require.Empty(t, revoked)
				} else { // parts are not in the Store
					require.Len(t, revoked, 1)
				}
			})
		})
	}
}

func TestUnreadableIsNotDiscardedBeforeItsNotice(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		send(t, r.client(testenv.NumberedIdentity(1), nil), bob, "x")
		dial, lose := r.losing(frame.TypeRequest)
		lose.Store(true)
		r.visit(bob, func(c *Config) { c.Dial, c.DiscardUnreadable = dial, true })
		require.Equal(t, "x", next(t, r.client(bob, func(c *Config) { c.DiscardUnreadable = true })).Text())
	})
}

func TestEachRefusalOfAStoredFileIsReported(t *testing.T) {
	for _, size := range []int{1, part} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				revoked, trace := revocations()
				a, bob, f := r.client(testenv.NumberedIdentity(1), trace), testenv.NumberedIdentity(2), source("f", content(size))
				f.Transfer = [16]byte{1}
				for i := range 2 {
					mustStore(t, a, bob, f)
					r.visit(bob, nil)
					require.Len(t, revoked, i+1)
				}
			})
		})
	}
}

func TestStoredFileCancelledAndSentAgain(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, data := r.client(testenv.NumberedIdentity(1), secondary), testenv.NumberedIdentity(2), content(part)
		f := source("f", data)
		f.Transfer = [16]byte{1}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupted := f
		interrupted.Progress = func(int64) {
			if ctx.Err() == nil {
				mustStore(t, a, bob, source("g", content(1)))
				cancel()
			}
		}
		_, err := a.SendOrStoreFile(ctx, bob.Public(), interrupted)
		require.ErrorIs(t, err, context.Canceled)
		mustStore(t, a, bob, f)
		mustStore(t, a, bob, source("h", content(1)))

		// The offers of g and h give both attempts the time to open the same hidden file.
		b := r.receiver(bob, func(b *fileReceiver) {
			b.policy.Known = func(crypto.PublicKey) bool { time.Sleep(time.Millisecond); return true }
		})
		time.Sleep(time.Minute)
		b.has("f", data)
	})
}

func TestStoredFileSurvivesAVisitFromElsewhere(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		bob, data := testenv.NumberedIdentity(2), content(6*part)
		r.storeFile(bob, data)
		b := r.receiver(bob, func(b *fileReceiver) { b.policy.Event = func(FileEvent) { time.Sleep(time.Second) } })
		time.Sleep(2500 * time.Millisecond)
		require.NoError(t, b.Close())

		elsewhere := r.receiver(bob, nil) // its directory lacks the first parts
		time.Sleep(time.Minute)
		require.NoError(t, elsewhere.Close())
		b.start()
		time.Sleep(time.Minute)
		b.has("f", data)
	})
}

// Resealing can put a part behind later ones.
func TestStoredPartsOutOfOrder(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, data := r.client(testenv.NumberedIdentity(1), secondary), testenv.NumberedIdentity(2), content(3*part)
		all := parts("f", data)
		for _, index := range []int{0, 2, 3, 1} {
			content, err := all[index].Content()
			require.NoError(t, err)
			sent, err := fileCourier{s: a.sender}.SendPart(t.Context(), bob.Public(), content, transfer.PartOptions{StoreFirst: true})
			require.NoError(t, err)
			_, err = sent.Wait(t.Context())
			require.NoError(t, err)
		}
		b := r.receiver(bob, nil)
		time.Sleep(time.Minute)
		b.has("f", data)
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestMoreStoredFilesThanTransfers(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), secondary), testenv.NumberedIdentity(2)
		for i := range 10 {
			mustStore(t, a, bob, source(fmt.Sprint(i), content(2*firstPart)))
		}
		b := r.receiver(bob, func(b *fileReceiver) {
			b.policy.Known = func(crypto.PublicKey) bool { time.Sleep(time.Millisecond); return true }
		})
		time.Sleep(time.Minute)
		require.Len(t, b.saved(), 10)
		require.Zero(t, r.inboxLen(bob))
	})
}
