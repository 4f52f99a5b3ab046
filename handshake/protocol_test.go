package handshake

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

func numbered(number byte) challenge { return challenge{'s', 'o', 't', 't', 'o', 0, 0, number} }

var someChallenge = numbered(protocol.Number)

func TestAnotherProtocolNumberIsRefused(t *testing.T) {
	relay, peer := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
	for name, c := range map[string]struct {
		stated challenge
		want   error
	}{
		"none":  {challenge(bytes.Repeat([]byte{0xff}, challengeSize)), protocol.ErrOlder},
		"older": {numbered(protocol.Number - 1), protocol.ErrOlder},
		"newer": {numbered(protocol.Number + 1), protocol.ErrNewer},
	} {
		t.Run(name, func(t *testing.T) {
			refuses := func(m machine, f *frame.Brep) {
				t.Helper()
				reply, err := m.Receive(f)
				requireCode(t, frame.CodeDenied, err)
				require.ErrorIs(t, err, c.want)
				assert.Nil(t, reply)
			}
			refuses(NewClient(&ClientConfig{Identity: peer, AllowLegacy: true}), c.stated.frame(relay.Public()))
			refuses(newDialler(t, &DiallerConfig{Identity: peer}), c.stated.frame(relay.Public()))

			a := newAcceptor(t, &AcceptorConfig{Identity: relay, AdmitRelay: admitAll, RequestToken: true})
			refuses(a, c.stated.frame(peer.Public()))
			x := exchange{relay: relay.Public(), challenge: a.challenge, nonce: c.stated, client: peer.Public()}
			answer := x.answer(peer)
			refuses(a, answer)
			answer.Flags = frame.FlagLoginToken
			refuses(a, answer)
			requireNoPeer(t, a)
		})
	}
}
