package handoff

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

func newItem(to int, id byte, size int) *item {
	f := &relay.Forwarded{Message: relay.Message{Data: make([]byte, size)}}
	return &item{Forwarded: f, to: meshtest.Key(to), key: messageKey{id: relay.ID{id}}}
}

func TestWindowLimits(t *testing.T) {
	now, traffic := time.Now(), new(peering.Traffic)
	w := newWindow(traffic, now)
	assert.True(t, w.hasRoom(2*peering.WindowBytes), "anything fits into an empty window")
	first := newItem(1, 1, 100)
	require.True(t, w.add(first, now))
	assert.False(t, w.add(newItem(2, 1, 100), now), "the same key")
	assert.True(t, w.hasRoom(peering.WindowBytes-100))
	assert.False(t, w.hasRoom(peering.WindowBytes-99))
	assert.Equal(t, 1, traffic.Unanswered)
	assert.Same(t, first, w.acknowledge(first.key, now))
	assert.Nil(t, w.acknowledge(first.key, now))
	assert.Zero(t, traffic.Unanswered)
	assert.Zero(t, w.bytes)
}

func TestWindowNoticesMissingReceipts(t *testing.T) {
	now := time.Now()
	late := now.Add(peering.ReceiptTimeout + time.Second)
	w := newWindow(new(peering.Traffic), now)
	items := []*item{newItem(1, 1, 1), newItem(2, 2, 1), newItem(3, 3, 1), newItem(3, 4, 1)}
	for _, it := range items {
		it.arrives = now
		w.add(it, now)
	}
	assert.Nil(t, w.takeSkipped(late), "no later message has been answered")
	w.acknowledge(items[1].key, now)
	assert.Nil(t, w.takeSkipped(now))
	assert.Same(t, items[0], w.takeSkipped(late))

	assert.Equal(t, items[2:], w.recall(meshtest.Key(3)))
	assert.False(t, w.stalled(now))
	assert.True(t, w.stalled(late), "recalled messages must still be answered")
	w.acknowledge(items[2].key, late)
	assert.False(t, w.stalled(late.Add(time.Hour)))
}
