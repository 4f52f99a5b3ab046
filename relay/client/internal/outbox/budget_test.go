package outbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/crypto"
)

// Unlike the clock of synctest, a real one advances between a wait and the next look at the budget.
func TestRecipientsShareTheWaitOnARunningClock(t *testing.T) {
	b, now := newWaitBudget(), time.Now()
	spend := func(key byte) (waited time.Duration) {
		for to := (crypto.PublicKey{key}); b.left(to, now) > 0; now = now.Add(time.Microsecond) {
			d := b.left(to, now) + 50*time.Microsecond
			now, waited = now.Add(d), waited+d
			b.charge(to, d, now)
		}
		return waited
	}
	for key, want := range []time.Duration{maxWaitForOne, maxWaitForOne, minWaitForOne, minWaitForOne} {
		assert.InEpsilon(t, want, spend(byte(key)), 0.1, "key %d", key)
	}
}
