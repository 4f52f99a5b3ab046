// Package memlimit reports how much memory the process may use and how much it uses.
// Stores derive their default sizes from the limit, so that they are full before the
// relay is overloaded.
package memlimit

import (
	"math"
	"math/bits"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	auto "github.com/KimMachineGun/automemlimit/memlimit"
)

// hardLimit returns the smallest of the control group's limit, the memory of the machine and the address space.
var hardLimit = sync.OnceValue(func() int64 { return smallest(auto.FromCgroup, auto.FromSystem, fromAddressSpace) })

// fromAddressSpace limits a 32-bit process. Some kernels give it only 2 GiB of addresses. Half of those are left
// for the program, for gaps in the heap, and for the garbage that exceeds the collector's soft limit.
func fromAddressSpace() (uint64, error) {
	if bits.UintSize > 32 {
		return 0, auto.ErrNoLimit
	}
	return 1 << 30, nil
}

func smallest(providers ...auto.Provider) int64 {
	limit := uint64(math.MaxInt64)
	for _, provider := range providers {
		if n, err := provider(); err == nil && n > 0 {
			limit = min(limit, n)
		}
	}
	return int64(limit)
}

// Limit returns the smallest of GOMEMLIMIT, the limit of the control group (v1 or v2,
// including its ancestors) and the memory of the machine, in bytes. On 32 bits it is at most 1 GiB.
func Limit() int64 { return min(debug.SetMemoryLimit(-1), hardLimit()) }

// Share returns the limit divided by divisor, but at least 1 and at most ceiling.
func Share(divisor, ceiling int64) int64 { return max(1, min(Limit()/divisor, ceiling)) }

// SetRuntimeLimit makes the garbage collector stay within nine tenths of the available
// memory, unless a limit has been chosen already. It affects the whole process, so only
// programs call it.
func SetRuntimeLimit() {
	if os.Getenv("GOMEMLIMIT") == "" && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(hardLimit() / 10 * 9)
	}
}

// Used returns the bytes that the Go runtime needs. Of the heap it counts what was live at
// the last collection, because the runtime lets garbage grow right up to its limit.
func Used() int64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	used := samples[0].Value.Uint64() + samples[1].Value.Uint64()
	for _, s := range samples[2:] {
		used -= s.Value.Uint64()
	}
	return int64(used)
}
