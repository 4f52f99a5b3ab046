package ledger

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSourcesCountWhatHasLeft(t *testing.T) {
	var l Ledger
	l.Move(New, Queued, 3)
	l.Move(Found, Stored, 1)
	l.Move(Queued, Delivered, 2)
	for state, want := range map[State]int64{New: 3, Found: 1, Queued: 1, Stored: 1, Delivered: 2, Expired: 0} {
		assert.Equal(t, want, l.Count(state), state)
	}
}
