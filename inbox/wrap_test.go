package inbox_test

import (
	"bytes"
	"context"
	"errors"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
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
	inboxtest.TestStore(t, open, &inboxtest.Options{SenderBytes: true})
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

func TestWrapKeepsAnEntryThatItCannotDecode(t *testing.T) {
	memory, to, errKey := inbox.NewMemory(nil), inbox.Address{Name: "ann"}, errors.New("wrong key")
	putData(t, memory, to, "hello")
	var observed error
	s := inbox.Wrap(memory, inbox.Hooks{
		Observe: func(_ context.Context, c inbox.Call) { observed = c.Err },
		Encode:  inverted,
		Decode:  func(inbox.Address, []byte) ([]byte, error) { return nil, errKey },
	})
	for _, err := range s.Entries(t.Context(), to, 0) {
		require.ErrorIs(t, err, errKey)
	}
	require.ErrorIs(t, observed, errKey)
	n, _, err := memory.Count(t.Context(), to)
	require.NoError(t, err)
	require.Equal(t, 1, n)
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
