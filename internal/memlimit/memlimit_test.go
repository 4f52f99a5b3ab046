package memlimit

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	auto "github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/stretchr/testify/assert"
)

func TestSmallest(t *testing.T) {
	none := func() (uint64, error) { return 0, auto.ErrNoLimit }
	assert.EqualValues(t, 5, smallest(auto.Limit(9), none, auto.Limit(0), auto.Limit(5)))
	assert.Equal(t, int64(math.MaxInt64), smallest(none, auto.Limit(math.MaxUint64)))
}

func TestChosenLimitStays(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(128 << 20))
	SetRuntimeLimit()
	assert.EqualValues(t, 32<<20, Share(4, 1<<30))
	assert.EqualValues(t, 1<<20, Share(4, 1<<20))
}

var sink []byte

func TestUsedIgnoresGarbage(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GC()
	before := Used()
	for range 4 {
		sink = make([]byte, 16<<20)
	}
	assert.InDelta(t, before, Used(), 4<<20)
	runtime.GC()
	assert.InDelta(t, before+int64(len(sink)), Used(), 4<<20)
	sink = nil
}

func TestLimitFitsTheAddressSpace(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(8 << 30))
	assert.LessOrEqual(t, Limit(), int64(math.MaxInt/2+1))
}
