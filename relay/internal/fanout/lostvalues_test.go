package fanout

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// With many filters all topics are scanned, but only the lost values that match the member's own filters are sent.
func TestLostValuesOfManyFilters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics, alice := loadTopics(t, inbox.NewMemoryState(nil)), newPeer(t, "alice")
		for _, topic := range []string{"before", "lost", "not hers", "after"} {
			if topic != "not hers" {
				require.NoError(t, topics.Subscribe(&alice.member, name(topic), nil))
			}
			change(t, topics, msg.Message{To: name(topic), From: name(topic), Data: []byte(topic)}, RetainValue)
		}
		for _, want := range []string{"before", "lost", "after"} {
			require.Equal(t, want, alice.read())
		}

		var lost []sendq.LostValue
		for i := range 2 * maxLostFilters {
			lost = append(lost, sendq.LostValue{Filter: name(fmt.Sprint(i)), Serial: uint64(2 + i%2)})
		}
		topics.replayLost(&alice.member, lost)
		synctest.Wait()
		change(t, topics, msg.Message{To: name("after"), Data: []byte("the end")}, RetainNo)
		assert.Equal(t, "lost", alice.read())
		assert.Equal(t, "the end", alice.read())
	})
}
