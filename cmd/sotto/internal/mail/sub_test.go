//go:build long || medium

package mail

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// TestCount checks that --count bounds what all filters show together.
func TestCount(t *testing.T) {
	var out bytes.Buffer
	w := &subscriber{SubOptions: &SubOptions{Account: &account.Account{Console: &console.Console{Stdout: &out}}, Count: 1}}
	for i, c := range []struct{ gap, enough bool }{{true, false}, {false, true}, {false, true}} {
		enough, err := w.show(&client.Publication{Topic: "a", Gap: c.gap}, "a")
		require.NoError(t, err)
		assert.Equal(t, c.enough, enough, i)
	}
	assert.Equal(t, 2, strings.Count(out.String(), "\n"))
}
