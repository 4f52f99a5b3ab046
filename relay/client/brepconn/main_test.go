package brepconn

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// identity returns identity number n.
func identity(t testing.TB, n byte) *crypto.Identity {
	t.Helper()
	id, err := crypto.IdentityFromSeed(bytes.Repeat([]byte{n}, 32))
	require.NoError(t, err)
	return id
}

const relaySeed = 200 // of the relay under test

// The kinds of session.
const (
	formLegacy = iota
	formExtended
)

var formNames = []string{formLegacy: "legacy", formExtended: "extended"}

// closeOf reads until the connection ends and returns the close code.
func closeOf(t testing.TB, c transport.Conn) uint16 {
	t.Helper()
	for {
		if _, _, err := c.Read(); err != nil {
			var ce *transport.CloseError
			require.ErrorAs(t, err, &ce)
			return ce.Code
		}
	}
}
