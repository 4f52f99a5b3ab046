package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

type costlySession struct{ Session }

func (costlySession) Costly([]byte) bool { return true }

func TestPauseDoesNotAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Port{s: new(Server), ctx: t.Context(), began: &speaker{dialect: words{}}, session: costlySession{}}
		p.rates.publications = newBucket(1, 1)
		p.beginBatch()
		start := time.Now()
		assert.Zero(t, testing.AllocsPerRun(100, func() { p.charge(nil) }))
		assert.Equal(t, 100*time.Second, time.Since(start))
	})
}
