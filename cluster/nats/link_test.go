package nats

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
)

func linkPair(t testing.TB) (a, b *link) {
	a, err := newLink(1, &secret{1}, &secret{2})
	require.NoError(t, err)
	b, err = newLink(2, &secret{2}, &secret{1})
	require.NoError(t, err)
	return a, b
}

func sealKind(t testing.TB, l *link, k kind, payload []byte) (message []byte) {
	require.NoError(t, l.send(k, payload, func(_ string, m []byte) error { message = bytes.Clone(m); return nil }))
	return message
}

func seal(t testing.TB, l *link, payload []byte) []byte { return sealKind(t, l, kindPayload, payload) }

func opens(l *link, message []byte) bool {
	_, ok := sender(message)
	if ok {
		_, _, ok = l.open(bytes.Clone(message))
	}
	return ok
}

func TestLinkBindsMessages(t *testing.T) {
	a, b := linkPair(t)
	third, err := newLink(3, &secret{3}, &secret{1})
	require.NoError(t, err)
	first, second := seal(t, a, []byte("x")), seal(t, a, []byte("x"))
	for i := range 8 * len(second) {
		changed := bytes.Clone(second)
		changed[i/8] ^= 1 << (i % 8)
		assert.False(t, opens(b, changed), "bit %d", i)
	}
	assert.False(t, opens(a, second), "reflected")
	assert.False(t, opens(third, second), "redirected")
	assert.True(t, opens(b, second))
	assert.False(t, opens(b, second), "replayed")
	assert.False(t, opens(b, first), "older")
}

// Hearing a node does not prove that it hears us.
func TestLinkWorksOnlyInBothDirections(t *testing.T) {
	out, in := linkPair(t)
	m := &member{c: new(Cluster)}
	m.links.Store(&map[cluster.NodeID]*link{out.self: in})
	for _, k := range []kind{kindHello, kindHeartbeat, kindHello} {
		m.onMessage(sealKind(t, out, k, nil))
		assert.True(t, in.heard.holds())
		assert.Equal(t, k == kindHeartbeat, in.working.holds())
	}
}

func FuzzOpen(f *testing.F) {
	a, _ := linkPair(f)
	genuine := seal(f, a, []byte("payload"))
	f.Add(genuine)
	f.Add(genuine[:overhead])
	f.Add([]byte{version})
	f.Fuzz(func(t *testing.T, message []byte) {
		_, b := linkPair(t)
		assert.Equal(t, bytes.Equal(message, genuine), opens(b, message))
	})
}
