package filestore

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// These are the numbers of docs/reference/threats.md, "Filling a public relay".
func TestSourcesThatFillTheRoom(t *testing.T) {
	r := room{limit: 10 << 30, free: 10 << 30}
	sourcesToLeave := func(free int64) (n int) {
		for total := int64(0); r.limit-total > free; n++ {
			_, share := r.left(total, 0)
			total += share
		}
		return n
	}
	assert.Equal(t, 12, sourcesToLeave(r.limit/100))
	assert.Equal(t, 31, sourcesToLeave(3*recordCost), "of which a third is too little for any file")
}
