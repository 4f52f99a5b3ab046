package jsonmsg_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A client that sends a burst and reads its replies gets all of them, although they exceed ControlBytes
// many times. At default limits, most of them refuse a message as over the rate.
func TestBurstIsAnswered(t *testing.T) {
	const burst = 1500
	for name, limits := range map[string]relay.Limits{"default": {}, "no rates": relay.MaxLimits()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits.ControlBytes = 16 << 10
				s := &relay.Server{Limits: limits, Logger: slog.New(slog.DiscardHandler)}
				defer s.Close()
				client, server := pipe.Options{Messages: 2 * burst, Bytes: 1 << 20}.New()
				messages := [][]byte{[]byte(`{"t":"register","addr":"alice"}`)}
				for i := range burst {
					messages = append(messages, fmt.Appendf(nil, `{"t":"send","to":"bob","ct":"x","id":"%0200d"}`, i))
				}
				n, err := client.Write(transport.Text, messages)
				require.NoError(t, err)
				require.Equal(t, len(messages), n)
				s.Speak(jsonmsg.Dialect{}).HandleConn(server)

				_, _, err = client.Read()
				require.NoError(t, err)
				for i := range burst {
					_, reply, err := client.Read()
					require.NoError(t, err)
					require.True(t, strings.Contains(string(reply), fmt.Sprintf("%0200d", i)), "reply %d is %s", i, reply)
				}
			})
		})
	}
}
