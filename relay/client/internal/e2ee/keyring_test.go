package e2ee

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// sealTo returns what somebody seals to a card.
func sealTo(t testing.TB, from *crypto.Identity, card *crypto.Card) *frame.Brep {
	t.Helper()
	f := &frame.Brep{Type: frame.TypeSealed, ID: [16]byte{1}, Sender: from.Public()}
	var err error
	f.Payload, f.Signature, err = crypto.Seal(from, card.SealKey(crypto.SuiteXWing), f.ID, crypto.Content{Type: crypto.Text, Data: []byte("x")})
	require.NoError(t, err)
	return f
}

// testRing returns a keyring with a store, which may be nil.
func testRing(t testing.TB, id *crypto.Identity, state inbox.State) *Keyring {
	t.Helper()
	var cards *store.Cards
	if state != nil {
		var err error
		cards, err = testStore(t, id, state).Cards()
		require.NoError(t, err)
	}
	r, err := NewKeyring(t.Context(), id, cards, Random, slog.New(slog.DiscardHandler), time.Now)
	require.NoError(t, err)
	return r
}

// TestCardLife: over a year there always is a card that is valid for half of its
// life or more, its serial increases, what is sealed in a card's last moment opens
// for 14 days, and a day later it does not. So with and without a store, with a
// Client that runs and with one that is started again all the time.
func TestCardLife(t *testing.T) {
	testenv.Long(t)
	if race.Enabled {
		t.Skip("too slow with the race detector")
	}
	for name, o := range map[string]struct{ stored, again bool }{
		"stored": {true, false}, "stored, again": {true, true}, "derived": {false, false}, "derived, again": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				self, from := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
				var state inbox.State
				if o.stored {
					state = inbox.NewMemoryState(nil)
				}
				r := testRing(t, self, state)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if !o.again {
					go r.Run(ctx)
				}
				latest := map[crypto.KeyID]*frame.Brep{}
				cards := map[crypto.KeyID]*crypto.Card{}
				var last *crypto.Card
				for start := time.Now(); time.Since(start) < 365*day; time.Sleep(day) {
					if o.again {
						r = testRing(t, self, state)
					}
					card, _ := r.Current()
					r.Published(card)
					if o.again {
						require.NoError(t, r.maintain(ctx))
					}
					if last == nil || card.KeyID() != last.KeyID() {
						if last != nil {
							require.Greater(t, card.Serial(), last.Serial())
							require.WithinDuration(t, halfLife(last), time.Now(), day+time.Hour)
						}
						last = card
						cards[card.KeyID()], latest[card.KeyID()] = card, sealTo(t, from, card)
					}
					require.True(t, card.ValidAt(time.Now()))
					require.GreaterOrEqual(t, time.Until(card.NotAfter()), cardLife/2-day-time.Hour)
					for id, f := range latest {
						_, err := r.Open(f, time.Time{})
						switch late := time.Since(cards[id].NotAfter()); {
						case late <= KeyRetention-clockSkew:
							require.NoError(t, err)
						case late > KeyRetention+day+time.Hour && (o.stored || late > cardRenew):
							require.ErrorIs(t, err, crypto.ErrUnknownKey)
							delete(latest, id)
						}
					}
					require.LessOrEqual(t, len(r.openKeys()), 1+2*3+2*3)
				}
				require.GreaterOrEqual(t, len(cards), 8)
				if o.stored {
					n := 0
					for _, err := range state.Range(t.Context(), store.CardsBucket+self.Public().String(), "") {
						require.NoError(t, err)
						n++
					}
					require.LessOrEqual(t, n, 3)
				}
			})
		})
	}
}

// TestClockPutBack: serials increase all the same, and there is a card.
func TestClockPutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		self := testenv.NumberedIdentity(1)
		state := inbox.NewMemoryState(nil)
		r := testRing(t, self, state)
		ahead := newCard(t, self, 1<<50, time.Now().Add(365*day), cardLife)
		keys, err := crypto.GenerateCardKeys()
		require.NoError(t, err)
		ahead, err = crypto.NewCard(self, 1<<50, ahead.NotBefore(), ahead.NotAfter(), keys)
		require.NoError(t, err)
		require.NoError(t, r.stored.Put(t.Context(), ahead, keys))

		r = testRing(t, self, state)
		card, _ := r.Current()
		require.Equal(t, uint64(1<<50+1), card.Serial())
		require.True(t, card.ValidAt(time.Now()))
	})
}

// TestClockPutForward: a clock that was wrong once costs no key of a card that others
// have.
func TestClockPutForward(t *testing.T) {
	state := inbox.NewMemoryState(nil)
	self, from := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
	var card *crypto.Card
	synctest.Test(t, func(t *testing.T) {
		r := testRing(t, self, state)
		card, _ = r.Current()
		r.Published(card)
	})
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(200 * day)
		r := testRing(t, self, state)
		require.NoError(t, r.maintain(t.Context()), "and no relay takes that card")
	})
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day)
		r := testRing(t, self, state)
		now, _ := r.Current()
		r.Published(now)
		require.NoError(t, r.maintain(t.Context()))
		require.Greater(t, now.Serial(), card.Serial())
		require.True(t, now.ValidAt(time.Now()))
		_, err := r.Open(sealTo(t, from, card), time.Time{})
		require.NoError(t, err)
	})
}

// TestOutdoneByALiar: a relay that keeps showing the same card, or our own, gets one new card.
func TestOutdoneByALiar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := testRing(t, testenv.NumberedIdentity(1), inbox.NewMemoryState(nil))
		theirs := newCard(t, r.identity, 1<<50, time.Now(), cardLife)
		for range 10 {
			require.NoError(t, r.Supersede(t.Context(), theirs))
			ours, _ := r.Current()
			require.Greater(t, ours.Serial(), theirs.Serial())
			require.NoError(t, r.Supersede(t.Context(), ours))
		}
		require.Len(t, r.random, 2)
	})
}

func TestSecretsAreNotPrinted(t *testing.T) {
	self, state := testenv.NumberedIdentity(1), inbox.NewMemoryState(nil)
	r := testRing(t, self, state)
	cards, err := testStore(t, self, state).Cards()
	require.NoError(t, err)
	var secret [64]byte
	require.NoError(t, cards.LoadNew(t.Context(), func(_ *crypto.Card, keys *crypto.CardKeys) error {
		secret = keys.Secret()
		return nil
	}))
	require.NotZero(t, secret)
	require.NotContains(t, fmt.Sprintf("%+v %#v", r, r), hex.EncodeToString(secret[:16]))
}
