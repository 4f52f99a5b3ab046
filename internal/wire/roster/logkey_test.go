package roster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

func TestForkedEpochKeepsBothKeys(t *testing.T) {
	ours := LogKeys{{1, LogKey{1}}, {5, LogKey{2}}}
	both := ours.With(LogKeys{{1, LogKey{1}}, {5, LogKey{3}}})
	require.Equal(t, LogKeys{{5, LogKey{2}}, {5, LogKey{3}}}, both.Of(5))
	require.Empty(t, both.Of(4))

	key := groupKey(t, 5)
	opened, err := NewKeyBlock(logs.Group{1}, key, both).Open(logs.Group{1}, key)
	require.NoError(t, err)
	require.Equal(t, append(both, EpochKey{5, DeriveLogKey(key)}), opened)
}

func TestInventedLogKeysDisplaceNoRealOnes(t *testing.T) {
	real := LogKeys{{1, LogKey{1}}, {2, LogKey{2}}, {3, LogKey{3}}}
	var invented LogKeys
	for i := range 2 * maxLogKeys {
		invented = append(invented, EpochKey{uint32(2 + i/8), LogKey{4, byte(i), byte(i >> 8)}})
	}
	current := EpochKey{9000, LogKey{5}}
	all := real.With(append(invented, current))
	require.Len(t, all, maxLogKeys)
	require.Subset(t, all, append(real, current))
	require.Len(t, all.Of(3), maxEpochKeys)

	full := all.With(LogKeys{{9001, LogKey{6}}})
	require.Equal(t, append(all[1:], EpochKey{9001, LogKey{6}}), full, "a new epoch displaces the oldest")
}
