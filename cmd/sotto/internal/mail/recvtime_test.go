//go:build long || medium

package mail

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestTimeIsShown(t *testing.T) {
	show := func(at time.Time, json bool) string {
		var out bytes.Buffer
		r := &receiver{RecvOptions: &RecvOptions{Account: &account.Account{Console: &console.Console{Stdout: &out}}, JSON: json}}
		require.NoError(t, r.show(&client.Letter{Type: crypto.Text, Data: []byte("hi"), Protection: client.ProtectionSealed, Time: at}, ""))
		return out.String()
	}
	old := time.Date(2020, 3, 4, 5, 6, 7, 0, time.UTC)
	require.Contains(t, show(old, false), " (2020-03-04 05:06): hi")
	require.Contains(t, show(old, true), `"time":"2020-03-04T05:06:07Z"`)
	require.NotContains(t, show(old.AddDate(50_000, 0, 0), true), `"time"`)
	require.NotContains(t, show(time.Now(), false), " (20")
}
