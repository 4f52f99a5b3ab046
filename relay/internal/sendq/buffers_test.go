package sendq

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Buffers are reused as soon as their messages are acknowledged, in any order. No other message may change.
func TestPooledMessagesStayIntact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := testenv.Rand(t)
		f := newFixture(Options{Acks: true})
		f.config.Messages, f.config.Bytes, f.window.maxMessages, f.window.maxBytes = 1000, 1<<30, 16, 1<<30
		sizes := []int{20, minPooledBytes - 1, minPooledBytes, classCapacity(4), classCapacity(4) + 1}
		var unacked, unwritten []string
		for i := range 500 {
			for j := range random.IntN(5) {
				name := fmt.Sprintf("%7d.%7d ", i, j)
				size := sizes[random.IntN(len(sizes))]
				text := strings.Repeat(name, size/len(name)+1)[:size]
				require.True(t, f.send(text).OK())
				unwritten = append(unwritten, text)
			}
			for _, text := range f.received() {
				require.Equal(t, unwritten[0], text)
				unacked, unwritten = append(unacked, text), unwritten[1:]
			}
			for range min(random.IntN(5), len(unacked)) {
				k := random.IntN(len(unacked))
				found, _ := f.Acknowledge(msg.Address{}, idOf(unacked[k]))
				require.True(t, found)
				unacked = append(unacked[:k], unacked[k+1:]...)
			}
		}
		assert.Equal(t, slices.Concat(unacked, unwritten), textsOf(f.Halt()))
	})
}

func TestPooledMessagesCountAgainstWindowAndBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = budget.Exempt
		f := newFixture(Options{Acks: true})
		f.config.Bytes, f.window.maxMessages, f.window.maxBytes = 1<<20, 4, size
		texts := []string{strings.Repeat("a", size), strings.Repeat("b", size), strings.Repeat("c", size)}
		for _, text := range texts {
			f.send(text)
		}
		assert.EqualValues(t, 3*size-budget.Exempt, f.config.Budget.Used())
		for _, text := range texts {
			require.Equal(t, []string{text}, f.received())
			f.Acknowledge(msg.Address{}, idOf(text))
		}
		assert.Zero(t, f.config.Budget.Used())
	})
}
