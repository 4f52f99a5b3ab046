package store

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A testStore is a Store in memory that collects the errors it reports.
type testStore struct {
	Store
	reported []error
}

func newStore(t testing.TB) *testStore {
	s := &testStore{Store: Store{State: inbox.NewMemoryState(nil), Identity: testenv.NumberedIdentity(1)}}
	s.Failed = func(_ string, err error) { s.reported = append(s.reported, err) }
	return s
}

// items returns the raw records of a bucket.
func (s *testStore) items(t *testing.T, prefix string) (all []inbox.Item) {
	t.Helper()
	for item, err := range s.State.Range(t.Context(), s.bucket(prefix).name, "") {
		require.NoError(t, err)
		all = append(all, item)
	}
	return all
}

// put writes a raw record.
func (s *testStore) put(t *testing.T, prefix, key string, value []byte) {
	t.Helper()
	require.NoError(t, s.State.Put(t.Context(), s.bucket(prefix).name, key, value))
}

func newCard(t *testing.T, id *crypto.Identity, serial uint64) (*crypto.Card, *crypto.CardKeys) {
	t.Helper()
	keys, err := crypto.GenerateCardKeys()
	require.NoError(t, err)
	card, err := crypto.NewCard(id, serial, time.Now(), time.Now().Add(time.Hour), keys)
	require.NoError(t, err)
	return card, keys
}

func newEntry(t testing.TB, number uint64, typ frame.Type, until uint8) *Entry {
	f := frame.Brep{Type: typ, Flags: frame.FlagReceipt, ID: [16]byte{1}, Sender: testenv.NumberedIdentity(1).Public(), Payload: []byte("hello")}
	return &Entry{Number: number, To: testenv.NumberedIdentity(2).Public(), Made: time.UnixMilli(1000), Until: until, Frame: f}
}

func TestJournalKeepsOrderAndSkipsUnknownVersions(t *testing.T) {
	s := newStore(t)
	j, _, err := s.OpenJournal(t.Context())
	require.NoError(t, err)
	var want []Entry
	for range 300 {
		e := newEntry(t, j.Next(), frame.TypeSealed, UntilRead)
		require.NoError(t, j.Put(t.Context(), e))
		if e.Number%2 == 0 {
			j.Erase(e.Number)
		} else {
			want = append(want, *e)
		}
	}
	j.Close()
	newer := want[0].appendTo(nil)
	newer[0] = listVersion + 1
	s.put(t, OutboxBucket, numberKey(1<<63), newer)

	j, got, err := s.OpenJournal(t.Context())
	require.NoError(t, err)
	defer j.Close()
	require.Equal(t, want, got)
	require.Equal(t, []error{ErrRecord}, s.reported)
	require.Equal(t, uint64(1<<63+1), j.Next(), "the newer record is not overwritten")
}

// FuzzJournal checks that every record that decodes is encoded to the same bytes.
func FuzzJournal(f *testing.F) {
	f.Add(numberKey(1), newEntry(f, 1, frame.TypeSealed, UntilHanded).appendTo(nil))
	f.Add(numberKey(1), newEntry(f, 1, frame.TypeData, UntilRead).appendTo(nil))
	f.Add(numberKey(1), newEntry(f, 1, frame.TypeSignedData, UntilStored).appendTo(nil))
	sender := testenv.NumberedIdentity(1).Public()
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		e, err := decodeEntry(inbox.Item{Key: key, Value: value}, sender)
		if err != nil {
			return
		}
		require.Equal(t, key, numberKey(e.Number))
		require.Equal(t, value, e.appendTo(nil))
	})
}

const year = 365 * 24 * time.Hour

func letter(n int) SeenKey { return SeenKey{ID: [16]byte{byte(n), byte(n >> 8)}} }

// TestSeen checks that the capacity holds and that the oldest letters are forgotten first.
func TestSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 10
		s := NewSeen(capacity)
		for n := range 300 {
			require.False(t, s.Has(letter(n)))
			s.Add(letter(n))
			for m := range n + 1 {
				require.Equal(t, m > n-capacity, s.Has(letter(m)))
			}
			require.LessOrEqual(t, s.letters.Len(), capacity)
		}
		time.Sleep(year)
		require.True(t, s.Has(letter(290)))
	})
}

func TestSeenDeletesTheRecordsOfForgottenLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		open := func() *Seen {
			seen, err := s.OpenSeen(t.Context(), 3)
			require.NoError(t, err)
			return seen
		}
		seen := open()
		for n := range 10 {
			seen.Add(letter(n))
		}
		require.Len(t, s.items(t, SeenBucket), 4, "one waits for the next write")
		seen = open()
		require.Len(t, s.items(t, SeenBucket), 3)
		require.False(t, seen.Has(letter(6)))
		require.True(t, seen.Has(letter(7)))
		time.Sleep(year)
		require.True(t, open().Has(letter(7)))
		require.Len(t, s.items(t, SeenBucket), 3)
	})
}

func TestFilesComeOldestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		files, _, err := s.OpenFiles(t.Context())
		require.NoError(t, err)
		for _, n := range []byte{9, 3, 2, 1} {
			files.Put(File{Transfer: [16]byte{n}, LastPart: uint32(n), HeaderSum: [32]byte{n}})
			time.Sleep(time.Hour)
		}
		files.Delete(crypto.PublicKey{}, [16]byte{2})
		time.Sleep(year)
		_, got, err := s.OpenFiles(t.Context())
		require.NoError(t, err)
		require.Len(t, got, 3)
		for i, n := range []byte{9, 3, 1} {
			require.Equal(t, File{Transfer: [16]byte{n}, LastPart: uint32(n), HeaderSum: [32]byte{n}, completed: got[i].completed}, got[i])
		}
		require.Len(t, s.items(t, FilesBucket), 3)
	})
}

// TestStoredKeysAreEncrypted checks that no secret is readable in the store, and that a record
// opens only under the key with which it was written.
func TestStoredKeysAreEncrypted(t *testing.T) {
	s := newStore(t)
	cards, err := s.Cards()
	require.NoError(t, err)
	card, keys := newCard(t, s.Identity, 6)
	require.NoError(t, cards.Put(t.Context(), card, keys))
	secret := keys.Secret()
	value, err := cards.get(t.Context(), numberKey(6))
	require.NoError(t, err)
	require.Equal(t, append(secret[:], card.Bytes()...), value)
	raw := s.items(t, CardsBucket)[0].Value
	require.NotContains(t, string(raw), string(secret[:32]))
	require.NotContains(t, string(raw), string(secret[32:]))
	s.put(t, CardsBucket, numberKey(7), raw)

	cards, err = s.Cards()
	require.NoError(t, err)
	loaded := 0
	for range 2 {
		require.NoError(t, cards.LoadNew(t.Context(), func(*crypto.Card, *crypto.CardKeys) error { loaded++; return nil }))
	}
	require.Equal(t, 1, loaded)
	require.Len(t, s.reported, 1, "the copy under another key")
	require.EqualValues(t, 8, cards.UnusedSerial(6))
}

func TestDamagedContactStillRequiresACard(t *testing.T) {
	s := newStore(t)
	contacts, err := s.Contacts()
	require.NoError(t, err)
	who := testenv.NumberedIdentity(2).Public()
	get := func() Contact {
		c, err := contacts.Get(t.Context(), who)
		require.NoError(t, err)
		return c
	}
	require.Zero(t, get())
	card, _ := newCard(t, testenv.NumberedIdentity(2), 5)
	require.NoError(t, contacts.Put(t.Context(), who, Contact{5, card}))
	require.Equal(t, card.Bytes(), get().Card.Bytes())
	require.Empty(t, s.reported)

	foreign, _ := newCard(t, testenv.NumberedIdentity(3), 5)
	require.NoError(t, contacts.Put(t.Context(), who, Contact{5, foreign}))
	require.Equal(t, Contact{MinSerial: 5}, get())
	s.put(t, ContactsBucket, string(who[:]), []byte("damaged"))
	require.Equal(t, Contact{MinSerial: 1}, get())
	require.Equal(t, []error{ErrRecord, ErrRecord}, s.reported)
}

// FuzzGroupState checks that every record that decodes survives another encoding.
func FuzzGroupState(f *testing.F) {
	key, err := crypto.NewGroup()
	require.NoError(f, err)
	owner, member := testenv.NumberedIdentity(1), crypto.PublicKey{1}
	g := &groups.State{Owner: owner.Public(), Keys: []groups.Key{{Key: key}}}
	f.Add(encodeGroup(g))
	f.Add(slices.Concat([]byte{1}, make([]byte, 8), key.Content().Data, make([]byte, 4))) // version 1
	f.Add(slices.Concat([]byte{0, 2}, make([]byte, 5+3*4), []byte{0, 0, 0, 32}, member[:], make([]byte, 5)))
	signed, err := roster.Sign(owner, roster.Roster{
		Admins: roster.SignAdmins(owner, key.ID(), 1, nil), Serial: 1, Epoch: 1, Relay: crypto.PublicKey{1}, KeyBlock: []byte("keys"),
	})
	require.NoError(f, err)
	added := []groups.Addition{{Key: member, Since: 1, Serial: 2, By: crypto.PublicKey{3}}}
	*g = groups.State{
		Owner: g.Owner, Members: []crypto.PublicKey{member}, Roster: signed, Keys: g.Keys, Unconfirmed: true,
		LogKeys: roster.LogKeys{{Epoch: 1, Key: roster.LogKey{2}}}, LacksLogKeys: true, BlockDue: 3, SignedAdmins: 4, SignedEpoch: 5,
		SignedSerial: 12,
		Ledger:       groups.Ledger{Removed: []roster.Removal{{Key: member, Epoch: 6}}, Missed: 7, Witnesses: []*roster.Roster{signed}, Joined: added, Overtaken: added},
		Untold:       []groups.Notice{{Peer: member, WithKey: true}}, Asked: []crypto.PublicKey{member}, Invited: []groups.Invitation{{Peer: member, Again: true}},
		RetryAt: 8, RetryPause: 9, Ended: 10, EndedAdmins: 11, Retained: []groups.RetainedName{{Epoch: 1, Name: "abc"}, {Epoch: 2}},
	}
	for field, value := range reflect.ValueOf(*g).Fields() {
		require.False(f, value.IsZero(), "the test must cover %s", field.Name)
	}
	whole, err := decodeGroup(g.Owner, encodeGroup(g))
	require.NoError(f, err)
	require.True(f, key.Equal(whole.Latest()))
	whole.Keys = g.Keys
	require.Equal(f, g, whole)
	f.Add(encodeGroup(g))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		g, err := decodeGroup(member, b)
		if err != nil {
			return
		}
		again, err := decodeGroup(member, encodeGroup(g))
		require.NoError(t, err)
		require.Equal(t, encodeGroup(g), encodeGroup(again))
		require.Equal(t, g.Retained, again.Retained)
	})
}

// stalledState never completes a deletion.
type stalledState struct{ inbox.State }

func (stalledState) Delete(ctx context.Context, _, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAbandonedDeletionsAreReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.State = stalledState{s.State}
		j, _, err := s.OpenJournal(t.Context())
		require.NoError(t, err)
		for range 10 * batchSize {
			j.EraseSoon(j.Next())
		}
		time.Sleep(Timeout / 2)
		j.Close()
		require.Len(t, s.reported, 2, "one batch has timed out, and one was cancelled")
	})
}
