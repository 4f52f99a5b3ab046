package e2ee

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A fakeDirectory answers every lookup with the same card, or with ErrNoCard.
type fakeDirectory struct{ card []byte }

func (d *fakeDirectory) GetCard(context.Context, crypto.PublicKey) ([]byte, error) {
	if d.card == nil {
		return nil, ErrNoCard
	}
	return d.card, nil
}

func (*fakeDirectory) Online() bool { return true }

func (*fakeDirectory) UntilStalled(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func newContacts(t *testing.T, d Directory) *Contacts {
	stored, err := testStore(t, testenv.NumberedIdentity(1), inbox.NewMemoryState(nil)).Contacts()
	require.NoError(t, err)
	return NewContacts(stored, d, time.Now, func(crypto.PublicKey, error) { t.Error("unexpected report of a withheld card") })
}

func TestNoDowngradeOnceACardIsRequired(t *testing.T) {
	bob, now := testenv.NumberedIdentity(2), time.Now()
	for want, card := range map[error][]byte{
		nil:               newCard(t, bob, 5, now, day).Bytes(),
		ErrCardExpired:    nil,
		ErrCardForged:     []byte("not a card"),
		ErrCardSwapped:    newCard(t, testenv.NumberedIdentity(3), 5, now, day).Bytes(),
		ErrCardRolledBack: newCard(t, bob, 4, now, day).Bytes(),
		ErrCardTime:       newCard(t, bob, 5, now.Add(-2*day), day).Bytes(),
	} {
		contacts := newContacts(t, &fakeDirectory{card})
		require.NoError(t, contacts.Require(t.Context(), bob.Public(), 5))
		_, err := contacts.cardFor(t.Context(), bob.Public())
		require.Equal(t, want, err)
		require.Equal(t, want != nil, IsCardError(err))
		require.Equal(t, ErrCardUnused, contacts.checkNoCard(t.Context(), bob.Public()))
	}
}

func TestProtectAndOpen(t *testing.T) {
	bob := testenv.NumberedIdentity(2)
	ring := testRing(t, bob, inbox.NewMemoryState(nil))
	card, _ := ring.Current()
	for name, c := range map[string]struct {
		typ    frame.Type
		card   []byte
		manual bool
		want   Protection
		serial uint64
	}{
		"clear":      {typ: frame.TypeData, want: Clear},
		"signed":     {typ: frame.TypeSignedData, want: Signed},
		"manual key": {manual: true, want: Encrypted},
		"no card":    {want: Sealed},
		"card":       {card: card.Bytes(), want: Sealed, serial: card.Serial()},
	} {
		s := Sealer{
			Identity: testenv.NumberedIdentity(1), Contacts: newContacts(t, &fakeDirectory{c.card}),
			ManualKey: func(crypto.PublicKey) (crypto.X25519Key, bool) { return bob.X25519().Public(), c.manual },
		}
		f := frame.Brep{Type: c.typ, ID: [16]byte{1}, Sender: s.Identity.Public()}
		serial, err := s.Protect(t.Context(), &f, bob.Public(), crypto.Content{Data: []byte("hello")}, false)
		require.NoError(t, err, name)
		require.Equal(t, c.serial, serial, name)
		content, err := ring.Open(&f, time.Time{})
		require.NoError(t, err, name)
		require.Equal(t, c.want, content.Protection, name)
		require.Equal(t, "hello", string(content.Data), name)
	}
}

// TestManyContacts: more than are kept in memory, and several at once.
func TestManyContacts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newContacts(t, &fakeDirectory{})
		for n := range uint64(maxContacts + 100) {
			who := crypto.PublicKey{byte(n), byte(n >> 8)}
			require.NoError(t, b.Require(t.Context(), who, n+1))
		}
		require.LessOrEqual(t, len(b.cache), maxContacts)
		for n := range uint64(maxContacts + 100) {
			k, err := b.acquire(t.Context(), crypto.PublicKey{byte(n), byte(n >> 8)})
			require.NoError(t, err)
			require.Equal(t, n+1, k.MinSerial)
			b.release(k)
		}

		who := testenv.NumberedIdentity(2).Public()
		k, err := b.acquire(t.Context(), who)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = b.cardFor(ctx, who)
		require.ErrorIs(t, err, context.DeadlineExceeded, "one at a time")
		require.Equal(t, 1, k.users)
		b.release(k)
		_, err = b.cardFor(t.Context(), who)
		require.NoError(t, err)
	})
}

type fullMemory struct{}

func (fullMemory) Fill(int) (used, added float64) { return 0.5, 0 }

func TestSerialStandsInForAForgottenCard(t *testing.T) {
	bob, now := testenv.NumberedIdentity(2), time.Now()
	s := testStore(t, testenv.NumberedIdentity(1), inbox.NewMemoryState(nil))
	s.Memory = fullMemory{}
	stored, err := s.Contacts()
	require.NoError(t, err)
	directory := &fakeDirectory{newCard(t, bob, 5, now, day).Bytes()}
	contacts := NewContacts(stored, directory, time.Now, nil)
	_, err = contacts.cardFor(t.Context(), bob.Public())
	require.NoError(t, err)
	clear(contacts.cache)

	for want, card := range map[error][]byte{ErrCardWithheld: nil, ErrCardRolledBack: newCard(t, bob, 4, now, day).Bytes()} {
		directory.card = card
		_, err = contacts.cardFor(t.Context(), bob.Public())
		require.ErrorIs(t, err, want)
	}
	next := newCard(t, bob, 6, now, day)
	require.Same(t, next, contacts.Refresh(t.Context(), bob.Public(), next), "a letter can be resealed")
}
