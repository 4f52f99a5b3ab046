package endpoint

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/msg"
)

func TestTable(t *testing.T) {
	var table Table[string]
	a, x, y := msg.Address{Name: "a"}, msg.Endpoint{1}, msg.Endpoint{2}
	holder := func(e msg.Endpoint) string {
		s, _ := table.Holder(a, e)
		return s
	}
	for _, s := range []string{"old", "new", "old", "new"} {
		require.True(t, table.Bind(s, a, x, 1))
		require.Equal(t, s, holder(x))
	}
	require.False(t, table.Bind("new", a, y, 1))
	require.Empty(t, holder(y))
	_, found := table.Holder(msg.Address{Name: "b"}, x)
	require.False(t, found)

	table.UnbindAll("new")
	require.Equal(t, "old", holder(x))
	table.Unbind("old", a, x)
	require.Empty(t, table.holders)
	require.Empty(t, table.bound)
}
