package inbox_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
	"github.com/sotto-relay/sotto/relay"
)

func inverted(_ inbox.Address, data []byte) []byte {
	data = bytes.Clone(data)
	for i := range data {
		data[i] ^= 0xff
	}
	return data
}

var inverting = inbox.Hooks{
	Observe: func(context.Context, inbox.Call) {},
	Encode:  inverted,
	Decode:  func(to inbox.Address, data []byte) ([]byte, error) { return inverted(to, data), nil },
}

func TestWrapConforms(t *testing.T) {
	t.Parallel()
	open := func(*testing.T) inbox.Store { return inbox.Wrap(inbox.NewMemory(nil), inverting) }
	inboxtest.TestStore(t, open, &inboxtest.Options{SenderBytes: true, Turns: true})
}

func has[T any](s inbox.Store) bool {
	_, ok := inbox.As[T](s)
	return ok
}

// A dumper has an optional method that package inbox does not know.
type dumper struct{ inbox.Store }

func (dumper) Dump() []byte { return nil }

func TestWrapOffersWhatItsStoreHas(t *testing.T) {
	abilities := func(s inbox.Store) []bool {
		return []bool{
			has[inbox.Rewriter](s), has[inbox.BackwardReader](s), has[inbox.Meter](s), has[inbox.Gauge](s),
			has[inbox.Lister](s), has[inbox.Inspector](s), has[inbox.DurabilityReporter](s),
		}
	}
	twice := func(s inbox.Store) inbox.Store { return inbox.Wrap(inbox.Wrap(s, inverting), inbox.Hooks{}) }
	memory := inbox.NewMemory(nil)
	require.NotContains(t, abilities(twice(memory)), false)
	require.NotContains(t, abilities(twice(dumper{memory})), true)
	require.False(t, has[interface{ Dump() []byte }](twice(dumper{memory})), "it would bypass the hooks")
	require.False(t, inbox.IsDurable(twice(memory), true))
}

func putData(t *testing.T, s inbox.Store, to inbox.Address, data string) {
	s.Put(t.Context(), &inbox.Entry{To: to, Data: []byte(data)}, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
}

func TestWrapLimitsAPageByItsDecodedSize(t *testing.T) {
	to := inbox.Address{Name: "ann"}
	s := inbox.Wrap(inbox.NewMemory(nil), inbox.Hooks{
		Encode: func(_ inbox.Address, data []byte) []byte { return data[:1] },
		Decode: func(_ inbox.Address, data []byte) ([]byte, error) { return bytes.Repeat(data, 3), nil },
	})
	for _, data := range []string{"aaa", "bbb", "ccc"} {
		putData(t, s, to, data)
	}
	reader, _ := inbox.As[inbox.BackwardReader](s)
	page, more, err := reader.PageBefore(t.Context(), to, math.MaxUint64, 10, 7)
	require.NoError(t, err)
	require.True(t, more)
	require.Len(t, page, 2)
	require.Equal(t, "bbb", string(page[0].Data))
}

func TestWrapKeepsEntriesThatItCannotDecode(t *testing.T) {
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))

	memory, errKey := inbox.NewMemory(nil), errors.New("wrong key")
	s := inbox.Wrap(memory, inbox.Hooks{
		Encode: func(_ inbox.Address, data []byte) []byte { return append([]byte("+"), data...) },
		Decode: func(_ inbox.Address, data []byte) ([]byte, error) {
			if data[0] != '+' {
				return nil, errKey
			}
			return data[1:], nil
		},
	})
	// read returns the first result for an inbox in which a good entry follows two bad ones.
	read := func(to inbox.Address) (*inbox.Entry, error) {
		putData(t, memory, to, "bad")
		putData(t, memory, to, "bad")
		putData(t, s, to, "good")
		for e, err := range s.Entries(t.Context(), to, 0) {
			return e, err
		}
		return nil, errors.New("no entries")
	}

	letter, err := read(inbox.Address{Realm: relay.RealmBrep, Name: "ann"})
	require.NoError(t, err)
	require.Equal(t, "good", string(letter.Data))
	require.Equal(t, 1, strings.Count(log.String(), "wrong key"))

	_, err = read(inbox.Address{Realm: relay.RealmLog, Name: "roster"})
	require.ErrorIs(t, err, errKey)

	n, _, err := memory.Totals(t.Context())
	require.NoError(t, err)
	require.Equal(t, 6, n)
}
