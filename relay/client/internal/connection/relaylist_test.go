package connection

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A relay without a stored identity has a new key after each restart.
func TestDiscoveredRelayChangesKey(t *testing.T) {
	discover := func(string) transport.Dialer { return pipe.Listen().Dial }
	l := newRelayList(&Config{Trust: new(handshake.MemoryTrust), Discover: discover})
	before, after := testenv.NumberedIdentity(10).Public(), testenv.NumberedIdentity(11).Public()
	for _, key := range []*crypto.PublicKey{&before, &after, nil} {
		l.add("ws://b.example", key)
	}
	require.Len(t, l.discovered, 1)
	assert.Equal(t, &after, l.discovered[0].Key)
}
