package fanout

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

func loadTopics(t *testing.T, state inbox.State) *Topics {
	topics := NewTopics(TopicsConfig{
		Context: t.Context(), State: state, Tasks: tasks.NewGroup(), Log: slog.Default(),
		RetainedValues: 8, RetainedBytes: 1 << 20, FlushBytes: 1 << 10, Resending: 1,
	})
	require.NoError(t, topics.Load())
	return topics
}

func change(t *testing.T, topics *Topics, m msg.Message, retain Retain) {
	_, refusal := topics.Publish(newPublisher(), &m, retain)
	require.Nil(t, refusal)
	synctest.Wait() // until it has been written
}

func retainedText(topics *Topics, topic string) string {
	v, _ := topics.spaces.get(1).values.Get(topic)
	return string(v.data)
}

// Release 0536fc56 has stored values without a history.
func TestValueOfReleaseGetsHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		require.NoError(t, state.Put(t.Context(), "retained", "\x01a", []byte("\x01\x01\x03bob0123456789abcdef\x00\x00released")))
		topics := loadTopics(t, state)
		assert.Equal(t, "released", retainedText(topics, "a"))

		old := msg.Message{To: name("a"), From: name("alice"), ID: msg.ID{1}, Data: []byte("old")}
		change(t, topics, old, RetainValue)
		newer := msg.Message{To: name("a"), From: name("bob"), ID: msg.ID([]byte("fedcba9876543210")), Data: []byte("new")}
		change(t, topics, newer, RetainValue)
		topics = loadTopics(t, state)
		change(t, topics, old, RetainValue)
		assert.Equal(t, "new", retainedText(topics, "a"))

		stored := make(map[string]string)
		for _, bucket := range []string{"retained", "retained-ids-v1"} {
			for item, err := range state.Range(t.Context(), bucket, "") {
				require.NoError(t, err)
				stored[item.Key] = string(item.Value)
			}
		}
		assert.Equal(t, map[string]string{
			"\x01a":                            "\x01\x01\x03bobfedcba9876543210\x00\x00new",
			"\x08\x2f\x43\x07\xb4\xe8\xc4\xd7": "\x01\x4e\xf8\xdd\xe9\xd0\x87\x11\x75\x2d\x20\x72\xfe\x02\xa4\x50\x09",
		}, stored)
	})
}

func TestOnlyTheSamePublicationIsAResend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics := loadTopics(t, inbox.NewMemoryState(nil))
		otherRealm := msg.Address{Realm: 2, Name: "alice"}
		for i, m := range []msg.Message{
			{From: name("alice"), ID: msg.ID{1}, Data: []byte("on")},
			{From: name("alice"), ID: msg.ID{1}, Data: []byte("off")},
			{From: name("bob"), ID: msg.ID{1}, Data: []byte("on")},
			{From: name("alice"), Data: []byte("off")},
			{From: otherRealm, ID: msg.ID{1}, Data: []byte("on")},
			{From: name("alice"), Data: []byte("off")},
			{From: otherRealm, ID: msg.ID{1}, Data: []byte("on")},
		} {
			m.To = name("a")
			change(t, topics, m, RetainValue)
			assert.Equal(t, string(m.Data), retainedText(topics, "a"), i)
		}
	})
}

func TestHistoriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		topics := loadTopics(t, state)
		busy := msg.Message{To: name("busy"), From: name("alice")}
		for i := range 40 {
			busy.ID = msg.ID{1, byte(i)}
			change(t, topics, busy, RetainValue)
			change(t, topics, msg.Message{To: name(fmt.Sprint(i)), From: name("alice"), ID: msg.ID{1}}, RetainClear)
		}
		var sizes []int
		for item, err := range state.Range(t.Context(), historyBucket, "") {
			require.NoError(t, err)
			sizes = append(sizes, len(item.Value)/8)
		}
		assert.ElementsMatch(t, []int{16, 1, 1, 1, 1, 1, 1, 1}, sizes)
	})
}

func FuzzDecodeHistory(f *testing.F) {
	f.Add(encodeHistory(nil))
	f.Add(encodeHistory([]uint64{1, 1 << 63}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if digests, ok := decodeHistory(b); ok {
			require.Equal(t, b, encodeHistory(digests))
		}
	})
}
