package pool

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// A gaugedStore claims to be as full as it is told.
type gaugedStore struct {
	inbox.Store
	used float64
}

func (s *gaugedStore) Fill(int) (used, added float64) { return s.used, 0 }

func TestLatestFinishedJobsAreRemembered(t *testing.T) {
	store := &gaugedStore{Store: inbox.NewMemory(nil)}
	d := &dispatcher{table: New(Config{Context: t.Context(), Inbox: store}), address: somePool}
	var jobs []*job
	finish := func(n int) {
		var finished []*outcome
		for range n {
			j := &job{key: jobKey{from: someSender}}
			binary.BigEndian.PutUint64(j.key.id[:], uint64(1+len(jobs)))
			jobs = append(jobs, j)
			finished = append(finished, &outcome{job: j, mark: newMark(nil)})
		}
		refused, err := d.putMarks(finished)
		require.NoError(t, err)
		require.Empty(t, refused)
	}
	remembersOnly := func(n int) {
		forgotten, oldest := &handover{job: jobs[len(jobs)-n-1]}, &handover{job: jobs[len(jobs)-n]}
		require.NoError(t, d.table.findMarks(somePool, []*handover{forgotten, oldest}))
		assert.Nil(t, forgotten.mark)
		assert.NotNil(t, oldest.mark)
	}
	finish(65_537)
	remembersOnly(65_536)
	store.used = 0.81
	finish(1)
	remembersOnly(8192)
}
