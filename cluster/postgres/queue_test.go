package postgres

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

func TestQueueBatchesAndBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var batches [][]int
		q := &queue[int]{maxBatch: 3, run: func(_ *session, ops []int) error {
			<-release
			batches = append(batches, ops)
			return nil
		}}
		first, second, ignore := new(session), new(session), func(error) {}
		require.NoError(t, q.push(first, 0, 0, ignore))
		synctest.Wait()
		for op := 1; op <= 4; op++ {
			require.NoError(t, q.push(first, op, 0, ignore))
		}
		require.NoError(t, q.push(second, 5, maxQueuedBytes, ignore))
		require.NoError(t, q.push(second, 6, 0, ignore))
		assert.ErrorIs(t, q.push(second, 7, 1, ignore), inbox.ErrStorageFull)
		close(release)
		q.close()
		assert.Equal(t, [][]int{{0}, {1, 2, 3}, {4}, {5}, {6}}, batches)
		assert.Equal(t, inbox.ErrClosed, q.push(second, 8, 0, ignore))
	})
}
