package fanout

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Publishing needs no session, and a retained value survives in the State until it is erased.
func TestRetainedValueWithoutSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := TopicsConfig{
			Context: t.Context(), State: inbox.NewMemoryState(nil), Tasks: tasks.NewGroup(), Log: slog.Default(),
			RetainedValues: 100, RetainedBytes: 1 << 20, FlushBytes: 1 << 10,
		}
		n, refusal := NewTopics(config).Publish(newPublisher(), &msg.Message{To: name("a/b"), From: name("host"), Data: []byte("x")}, RetainValue)
		require.Nil(t, refusal)
		assert.Zero(t, n)
		synctest.Wait()

		topics, alice := NewTopics(config), newPeer(t, "alice")
		require.NoError(t, topics.Load())
		require.NoError(t, topics.Subscribe(&alice.member, name("a/+"), nil))
		assert.Equal(t, "x", alice.read())
		assert.Equal(t, 1, topics.Erase(name("host")))
		assert.Zero(t, topics.retained.total)
		assert.Empty(t, topics.retained.byPublisher)
		synctest.Wait()
		topics = NewTopics(config)
		require.NoError(t, topics.Load())
		retained, _ := topics.Lookup(name("a/b"))
		assert.False(t, retained)
	})
}

func FuzzDecodeValue(f *testing.F) {
	for _, v := range []*value{
		{},
		{from: msg.Address{Realm: 1, Name: "alice"}, data: []byte("text")},
		{from: msg.Address{Realm: 255, Name: strings.Repeat("x", 200)}, id: msg.ID{1, 15: 2}, form: 3, flags: 4, data: make([]byte, 100)},
	} {
		f.Add(v.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v, ok := decodeValue(b)
		if !ok {
			return
		}
		again, ok := decodeValue(v.encode())
		require.True(t, ok)
		require.Equal(t, v.from, again.from)
		require.Equal(t, v.id, again.id)
		require.Equal(t, [2]uint8{v.form, v.flags}, [2]uint8{again.form, again.flags})
		require.True(t, bytes.Equal(v.data, again.data))
		require.LessOrEqual(t, len(v.data)+len(v.from.Name)+21, len(b))
	})
}

func TestRetainedEncoding(t *testing.T) {
	v := &value{from: msg.Address{Realm: 5, Name: "bob"}, id: msg.ID{7: 9}, form: 2, flags: 6, data: []byte("text")}
	assert.Equal(t, "\x01\x05\x03bob"+string(v.id[:])+"\x02\x06text", string(v.encode()))
	got, ok := decodeValue(v.encode())
	require.True(t, ok)
	assert.Equal(t, v, got)
	for n := range v.encode() {
		if n < len(v.encode())-len(v.data) {
			_, ok := decodeValue(v.encode()[:n])
			assert.False(t, ok, n)
		}
	}
}
