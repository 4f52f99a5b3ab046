package brep

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/transport"
)

func TestClientWithAnotherProtocolNumberIsToldWhatToUpgrade(t *testing.T) {
	for want, nonce := range map[string][32]byte{
		reason.TooOld: {1, 2, 3},
		reason.TooNew: {'s', 'o', 't', 't', 'o', 0, 0, protocol.Number + 1},
	} {
		var log strings.Builder
		withLog := func(r *rig) { r.server.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
		bubble(t, withLog, func(t *testing.T, r *rig) {
			conn := r.dial()
			read := func() frame.Brep {
				_, msg, err := conn.Read()
				require.NoError(t, err)
				f, err := frame.DecodeBrep(slices.Clone(msg))
				require.NoError(t, err)
				return f
			}
			id, challenge, role := testenv.NumberedIdentity(1), read(), []byte{0}
			key, relayKey := id.Public(), challenge.Sender[:]
			answer := frame.Brep{
				Type: frame.TypeHandshake, Sender: key, Payload: slices.Concat(challenge.Payload, nonce[:], relayKey, role),
				Signature: id.Sign(slices.Concat([]byte(label.HandshakeClient), relayKey, challenge.Payload, nonce[:], key[:], role)),
			}
			_, err := conn.Write(transport.Binary, [][]byte{answer.Append(nil)})
			require.NoError(t, err)

			f := read()
			require.Equal(t, frame.TypeError, f.Type)
			refusal, err := frame.DecodeError(f.Flags, f.Payload)
			require.NoError(t, err)
			assert.Equal(t, frame.CodeDenied, refusal.Code)
			assert.Equal(t, want, refusal.Sentence)
			assert.EqualValues(t, transport.ClosePolicy, closeOf(t, conn))
			assert.Contains(t, log.String(), want)
		})
	}
}
