package push

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// These are the numbers of docs/reference/threats.md, "Filling a public relay".
func TestSourcesThatFillTheRoom(t *testing.T) {
	table := NewTable(nil, 1<<30, nil)
	e := new(entry)
	e.Records = []*record{{}}
	var used []int64 // after each source
	for e.Source[0] = 1; table.hasRoom(e); e.Source[0]++ {
		for table.hasRoom(e) {
			table.count(e, 1)
		}
		used = append(used, table.used)
	}
	assert.Equal(t, 12, 1+slices.IndexFunc(used, func(n int64) bool { return n > table.limit/100*99 }))
	assert.Equal(t, 33, len(used))
}
