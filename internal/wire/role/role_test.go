package role

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNotice(t *testing.T) {
	require.JSONEq(t, `{"t":"role","primary":true}`, string(Notice(true)))
	for _, other := range []string{``, `{"t":"role"}`, `{"t":"role","primary":1}`, `{"t":"gap","primary":true}`} {
		_, ok := ParseNotice([]byte(other))
		require.False(t, ok, other)
	}
}

func FuzzParseNotice(f *testing.F) {
	f.Add(Notice(true))
	f.Add(Notice(false))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if primary, ok := ParseNotice(payload); ok {
			again, ok := ParseNotice(Notice(primary))
			require.True(t, ok)
			require.Equal(t, primary, again)
		}
	})
}
