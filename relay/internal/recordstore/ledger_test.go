package recordstore

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/assert"
)

// These are the numbers of docs/reference/threats.md, "Filling a public relay".
func TestSourcesThatFillTheRoom(t *testing.T) {
	assert.Equal(t, 101, sourcesToFill(1<<30, false))
	assert.Equal(t, 55, sourcesToFill(1<<30, true))
	assert.Equal(t, 69, sourcesToFill(128<<20, false))
	assert.Equal(t, 39, sourcesToFill(128<<20, true))
	assert.Equal(t, 26, sourcesToFill(8<<20, false))
	assert.Equal(t, 18, sourcesToFill(8<<20, true))
}

// sourcesToFill returns how many sources or networks leave less than 4 KiB, if each takes all that it can.
func sourcesToFill(limit int64, areNetworks bool) (n int) {
	const largest, smallest = 256<<10 + 64*recordOverhead + keyOverhead, 2 << 10
	l := ledger{limit: limit}
	l.reset()
	for limit-l.used >= 2*smallest {
		n++
		for cost := min(largest, limit-l.used); cost >= smallest; {
			var key Key
			binary.BigEndian.PutUint64(key[:], uint64(len(l.keys)+1))
			next := summary{source: Source{byte(n)}, cost: cost}
			if areNetworks {
				next.network = next.source
				next.source = Source(key[:])
			}
			if l.checkRoom(summary{}, next) == nil {
				l.set(key, next)
			} else {
				cost /= 2
			}
		}
	}
	return n
}
