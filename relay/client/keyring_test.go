package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

const (
	day = 24 * time.Hour

	// How long cards last, and how long lookups of them are cached.
	cardLife  = crypto.MaxCardLife
	cardRenew = cardLife / 2
	askAgain  = 10 * time.Minute
)

// renewCard makes a Client with a Store issue a new card.
func renewCard(t *testing.T, c *Client) {
	t.Helper()
	current, _ := c.keys.Current()
	require.NoError(t, c.keys.Supersede(t.Context(), newCard(t, c.cfg.Identity, current.Serial()+1, time.Now(), cardLife)))
}

// sealTo returns what somebody seals to a card.
func sealTo(t testing.TB, from *crypto.Identity, card *crypto.Card) *frame.Brep {
	t.Helper()
	f := &frame.Brep{Type: frame.TypeSealed, ID: [16]byte{1}, Sender: from.Public()}
	var err error
	f.Payload, f.Signature, err = crypto.Seal(from, card.SealKey(crypto.SuiteXWing), f.ID, crypto.Content{Type: crypto.Text, Data: []byte("x")})
	require.NoError(t, err)
	return f
}

// TestKeysErasedOnceTaken: a Client erases old keys when a relay has taken the newest
// card, and not before.
func TestKeysErasedOnceTaken(t *testing.T) {
	skipInRace(t)
	bubble(t, func(t *testing.T, r *rig) {
		store := inbox.NewMemoryState(nil)
		b := r.client(testenv.NumberedIdentity(2), func(c *Config) { c.Store = store })
		synctest.Wait()
		stored := func() (n int) {
			for _, err := range store.Range(t.Context(), cardsBucket+b.cfg.Identity.Public().String(), "") {
				require.NoError(t, err)
				n++
			}
			return n
		}
		require.Equal(t, 1, stored())
		card, _ := b.keys.Current()
		from := testenv.NumberedIdentity(3)
		letterKeys := crypto.NewLetterKeys(from, time.Now)
		defer letterKeys.Close()
		payload, signature, err := letterKeys.Seal(card, [16]byte{}, crypto.Content{})
		require.NoError(t, err)
		letter := &frame.Brep{Type: frame.TypeSealed, Sender: from.Public(), Signature: signature, Payload: payload}
		_, err = b.keys.Open(letter, time.Time{}) // so that its letter key is remembered
		require.NoError(t, err)
		r.stopFor(cardLife + e2ee.KeyRetention + day)
		require.Equal(t, 3, stored())
		r.start()
		time.Sleep(10 * time.Minute)
		require.Equal(t, 2, stored())
		_, err = b.keys.Open(letter, time.Time{})
		require.ErrorIs(t, err, crypto.ErrUnknownKey)
	})
}

// A relay can keep a letter for longer than a card and its keys usually last.
func TestLetterOpensAfterLongAbsence(t *testing.T) {
	for name, store := range map[string]inbox.State{"store": inbox.NewMemoryState(nil), "no store": nil} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.stop()
				r.limits.Dialects = map[string]relay.DialectLimits{"brep": {InboxTTL: 100 * 365 * day}}
				r.start()
				bob := testenv.NumberedIdentity(2)
				set := func(c *Config) { c.Store = store }
				b := r.client(bob, set)
				synctest.Wait()
				require.NoError(t, b.Close())
				a := r.client(testenv.NumberedIdentity(1), func(*Config) {})
				send(t, a, bob, "first")
				require.NoError(t, a.Close())
				r.stopFor(99 * 365 * day)
				r.start()

				b = r.client(bob, set)
				time.Sleep(time.Minute)
				require.NoError(t, b.Close()) // before it has read the letter
				b = r.client(bob, set)
				require.Equal(t, "first", next(t, b).Text())
			})
		})
	}
}

// TestKeysSurvive: what waits in the inbox opens for the next Client, with a store and
// without.
func TestKeysSurvive(t *testing.T) {
	for name, store := range map[string]inbox.State{"store": inbox.NewMemoryState(nil), "no store": nil} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				bob := testenv.NumberedIdentity(2)
				set := func(c *Config) { c.Store = store }
				b := r.client(bob, set)
				synctest.Wait()
				p := tap(t, r.dial)
				a := r.client(testenv.NumberedIdentity(1), withTap(p))
				send(t, a, bob, "one")
				require.Equal(t, "one", next(t, b).Text())
				time.Sleep(time.Second) // it is acknowledged
				require.NoError(t, b.Close())
				send(t, a, bob, "two")
				require.Equal(t, []byte{3, 3}, p.sent())
				b = r.client(bob, set)
				require.Equal(t, "two", next(t, b).Text())
			})
		})
	}
}

// TestStoreComes: who gets a store opens what was sealed to the cards before.
func TestStoreComes(t *testing.T) {
	skipInRace(t)
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		synctest.Wait()
		p := tap(t, r.dial)
		a := r.client(testenv.NumberedIdentity(1), withTap(p))
		require.NoError(t, b.Close())
		send(t, a, bob, "before")
		b = r.client(bob, func(c *Config) { c.Store = inbox.NewMemoryState(nil) })
		require.Equal(t, "before", next(t, b).Text())
		r.skip(cardRenew)
		send(t, a, bob, "after")
		require.Equal(t, "after", next(t, b).Text())
		require.Equal(t, []byte{3, 3}, p.sent())
	})
}

// TestKeysErased: what is sealed to keys that are gone is dropped, and it is told.
func TestKeysErased(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		var why error
		state := inbox.NewMemoryState(nil)
		set := func(c *Config) {
			c.Store = state
			c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, err error) { why = err }}
		}
		b := r.client(bob, set)
		card, _ := b.keys.Current()
		send(t, r.client(testenv.NumberedIdentity(1), nil), bob, "fine")
		require.Equal(t, "fine", next(t, b).Text())
		synctest.Wait()
		renewCard(t, b)
		synctest.Wait()
		require.NoError(t, b.Close())
		require.NoError(t, state.Delete(t.Context(), cardsBucket+bob.Public().String(), keys(t, state, cardsBucket, bob)[0]))
		b = r.client(bob, set)
		conn, err := r.dial(t.Context())
		require.NoError(t, err)
		s, err := brepclient.Connect(t.Context(), conn, &brepclient.ClientOptions{Identity: testenv.NumberedIdentity(3)})
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, s.Send(t.Context(), sealTo(t, testenv.NumberedIdentity(3), card)))
		synctest.Wait()
		require.ErrorIs(t, why, crypto.ErrUnknownKey)
		none(t, b)
	})
}

// TestOutdone: of two Clients with one identity and a store each, the one that is
// connected has the card that others are given.
func TestOutdone(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		first, second := inbox.NewMemoryState(nil), inbox.NewMemoryState(nil)
		b := r.client(bob, func(c *Config) { c.Store = first })
		synctest.Wait()
		require.NoError(t, b.Close())
		time.Sleep(2 * time.Hour)
		b = r.client(bob, func(c *Config) { c.Store = second })
		synctest.Wait()
		require.NoError(t, b.Close())
		time.Sleep(2 * time.Hour)
		b = r.client(bob, func(c *Config) { c.Store = first })
		synctest.Wait()
		p := tap(t, r.dial)
		a := r.client(testenv.NumberedIdentity(1), withTap(p))
		send(t, a, bob, "x")
		require.Equal(t, "x", next(t, b).Text())
		require.Equal(t, []byte{3}, p.sent())
		require.NoError(t, b.Close())

		b = r.client(bob, nil)
		synctest.Wait()
		card, _ := b.keys.Current()
		_, renewed := b.keys.Current()
		time.Sleep(3 * askAgain)
		again, still := b.keys.Current()
		require.Equal(t, card, again, "the card is reissued only once")
		require.Equal(t, renewed, still)
	})
}
