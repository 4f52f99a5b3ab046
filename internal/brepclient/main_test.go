package brepclient

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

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
