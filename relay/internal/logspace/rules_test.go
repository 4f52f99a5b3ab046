package logspace

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// These are the numbers of docs/reference/threats.md, "Filling a public relay".
func TestSourcesThatFillTheRoom(t *testing.T) {
	r := rules{total: 10 << 30, parts: 100_000}
	d := demand{kind: logs.KindFeed, source: Source{1}, cost: r.floor()}
	sources := 0
	for ; r.decide(d).short == nil; sources++ {
		for g := r.decide(d); g.short == nil; g = r.decide(d) {
			d.all.bytes += g.growth
			d.own.bytes += g.growth
		}
		d.own = holding{}
	}
	assert.Equal(t, 13, sources)
}
