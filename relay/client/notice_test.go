package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
	"github.com/sotto-relay/sotto/transport"
)

func emptyStore(c *Config) { c.Store = inbox.NewMemoryState(nil) }

// revocations collects the errors of Trace.Revoked.
func revocations() (chan error, func(*Config)) {
	errs := make(chan error, 100)
	return errs, func(c *Config) {
		c.Trace = &Trace{Revoked: func(_ crypto.PublicKey, _ Receipt, err error) { errs <- err }}
	}
}

// inboxLen returns how many messages the relay holds for an identity, once all is quiet.
func (r *rig) inboxLen(id *crypto.Identity) int {
	synctest.Wait()
	key := id.Public()
	n, _, err := r.store.Count(r.t.Context(), relay.Address{Realm: relay.RealmBrep, Name: string(key[:])})
	require.NoError(r.t, err)
	return n
}

// visit logs in, lets the Client do what it does by itself, and logs out.
func (r *rig) visit(id *crypto.Identity, set func(*Config)) {
	c := r.client(id, set)
	time.Sleep(time.Second)
	require.NoError(r.t, c.Close())
	synctest.Wait()
}

func TestResealAfterLostKeys(t *testing.T) {
	testenv.Medium(t)
	for name, o := range map[string]struct{ volatile, online, noStore, secondary bool }{
		"stored": {}, "volatile relay": {volatile: true}, "live": {online: true},
		"no store": {noStore: true}, "secondary sender": {secondary: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.dialect.Durable = !o.volatile
				bob, wire := testenv.NumberedIdentity(2), tap(t, r.dial)
				revoked, trace := revocations()
				b := r.client(bob, emptyStore)
				synctest.Wait()
				a := r.client(testenv.NumberedIdentity(1), func(c *Config) { withTap(wire)(c); trace(c); c.Secondary = o.secondary })
				send(t, a, bob, "first")
				next(t, b)
				synctest.Wait() // until the relay has the acknowledgement
				require.NoError(t, b.Close())

				restart := emptyStore
				if o.noStore {
					restart = nil
				}
				if o.online {
					b = r.client(bob, restart)
				}
				sent, got := map[[16]byte]string{}, map[[16]byte]string{}
				for i := range 5 {
					sent[send(t, a, bob, fmt.Sprint(i)).ID] = fmt.Sprint(i)
				}
				if !o.online {
					b = r.client(bob, restart)
				}
				for range sent {
					l := next(t, b)
					got[l.ID] = l.Text()
				}
				require.Equal(t, sent, got)
				none(t, b)
				require.NotContains(t, wire.sent(), byte(crypto.SuiteX25519))
				require.Zero(t, r.inboxLen(bob), "the unreadable copies were replaced")
				require.Empty(t, a.Pending())
				require.Empty(t, revoked)
			})
		})
	}
}

// failingCards is a relay's State that cannot store cards while isFailing is set.
type failingCards struct {
	inbox.State
	isFailing *atomic.Bool
}

func (s failingCards) Put(ctx context.Context, bucket, key string, value []byte) error {
	if bucket == brepstore.CardsBucket && s.isFailing.Load() {
		return errors.New("the disk has failed")
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestResealWaitsUntilTheRelayHasTheNewCard(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var isFailing atomic.Bool
		r.restartOnState(failingCards{inbox.NewMemoryState(nil), &isFailing})
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		send(t, r.client(testenv.NumberedIdentity(1), nil), bob, "sealed to the lost card")

		isFailing.Store(true)
		b := r.client(bob, emptyStore)
		time.Sleep(time.Minute)
		isFailing.Store(false)
		time.Sleep(time.Minute)
		require.Equal(t, "sealed to the lost card", next(t, b).Text())
	})
}

func TestUnreadableWaitsForItsKey(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		alice, bob, keys := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
		atHome := func(c *Config) { c.Store = keys }
		r.visit(bob, atHome)
		a := r.client(alice, nil)
		send(t, a, bob, "old")
		require.NoError(t, a.Close())

		var told error
		r.visit(bob, func(c *Config) { c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, err error) { told = err }} })
		require.ErrorIs(t, told, ErrUnreadable)
		require.ErrorContains(t, told, e2ee.UnreadableRemedy)
		r.visit(bob, nil)

		revoked, trace := revocations()
		a = r.client(alice, trace)
		synctest.Wait()
		require.Len(t, revoked, 1, "one report for two visits")
		require.ErrorIs(t, <-revoked, ErrUnreadable)

		send(t, a, bob, "new")
		b := r.client(bob, nil)
		require.Equal(t, "new", next(t, b).Text())
		synctest.Wait()
		require.NoError(t, b.Close())
		send(t, a, bob, "newer")
		b = r.client(bob, atHome)
		require.Equal(t, "old", next(t, b).Text())
		require.Equal(t, "newer", next(t, b).Text())
	})
}

func TestDiscardUnreadable(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, emptyStore)
		a := r.client(testenv.NumberedIdentity(1), nil)
		send(t, a, bob, "x")
		require.NoError(t, a.Close())
		r.visit(bob, nil)
		require.Equal(t, 1, r.inboxLen(bob))
		r.visit(bob, func(c *Config) { c.DiscardUnreadable = true })
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestNoResealOnFalseNotice(t *testing.T) {
	for name, o := range map[string]struct {
		from, cardOf byte
		serial       uint64
	}{
		"from a stranger": {3, 2, 1 << 60}, "a stranger's own card": {3, 3, 1 << 60},
		"another's card": {2, 3, 1 << 60}, "an older card": {2, 2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				alice, bob, wire := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), tap(t, r.dial)
				r.visit(bob, emptyStore)
				a := r.client(alice, withTap(wire))
				id := send(t, a, bob, "x").ID
				card := newCard(t, testenv.NumberedIdentity(o.cardOf), o.serial, time.Now(), cardLife)
				r.client(testenv.NumberedIdentity(o.from), secondary).sender.sendNotice(transfer.Peer{Key: alice.Public()}, notice{id: id, card: card})
				time.Sleep(time.Minute)
				require.Equal(t, []byte{3}, wire.sent())
				require.Equal(t, o.from == 3, len(a.Pending()) == 1, "only the recipient can fail it")
			})
		})
	}
}

func TestStartOfflineSealsAfterLogin(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		wire := tap(t, func(ctx context.Context) (transport.Conn, error) {
			time.Sleep(3 * time.Second)
			return r.dial(ctx)
		})
		send(t, r.client(testenv.NumberedIdentity(1), func(c *Config) { withTap(wire)(c); c.StartOffline = true }), bob, "x")
		require.Equal(t, []byte{3}, wire.sent())
	})
}

func FuzzNotice(f *testing.F) {
	f.Add(notice{id: [16]byte{1}}.encode())
	f.Add(notice{id: [16]byte{1}, late: true}.encode())
	f.Add(notice{card: newCard(f, testenv.NumberedIdentity(1), 1, time.Unix(1e9, 0), cardLife)}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, err := parseNotice(b); err == nil {
			require.Equal(t, b, n.encode())
		}
	})
}
