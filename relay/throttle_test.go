package relay

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/relay/internal/admit"
)

type costlySession struct{ Session }

func (costlySession) Costly([]byte) bool { return true }

func TestPauseDoesNotAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &Server{Logger: slog.New(slog.DiscardHandler)}
		server.init()
		defer server.Close()
		p := &Port{server: server, ctx: t.Context(), identity: new(identity), session: costlySession{}}
		r := &reader{port: p, rates: admit.Rates{Publications: admit.NewBucket(1, 1)}}
		r.beginBatch()
		start := time.Now()
		assert.Zero(t, testing.AllocsPerRun(100, func() { r.charge(nil) }))
		assert.Equal(t, 100*time.Second, time.Since(start))
	})
}

func TestBatchIsChargedAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Port{server: new(Server), session: costlySession{}}
		r := &reader{port: p, rates: admit.Rates{Messages: admit.NewBucket(1, 10), Bytes: admit.NewBucket(1, 100)}}
		r.beginBatch()
		assert.True(t, r.charge(make([]byte, 30)) && r.charge(make([]byte, 40)))
		r.endBatch()
		assert.Equal(t, []float64{8, 30}, []float64{r.rates.Messages.Tokens(), r.rates.Bytes.Tokens()})
	})
}
