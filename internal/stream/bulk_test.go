package stream

import (
	"bytes"
	"crypto/rand"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBulkBuffersAreBounded(t *testing.T) {
	var p bulkPool
	var held []*[bulkSize]byte
	for range bulkBuffers {
		held = append(held, p.get())
	}
	assert.NotNil(t, held[bulkBuffers-1])
	assert.Nil(t, p.get())
	clear(held) // as by connections that have ended
	require.Eventually(t, func() bool {
		runtime.GC()
		return p.get() != nil
	}, time.Minute, time.Millisecond)
}

// A message that trickles in is kept in a small buffer at first, and stays whole when it outgrows that,
// even if no bulk buffer is free by then.
func TestSlowMessage(t *testing.T) {
	want := make([]byte, bulkSize)
	rand.Read(want)
	for _, exhausted := range []bool{false, true} {
		p := new(Pools)
		b := Buffer{busy: true}
		require.Len(t, b.space(p), bulkSize)
		b.R, b.W = 100, 100 // an earlier message
		var held []*[bulkSize]byte
		for rest := want; len(rest) > 0; {
			space := b.space(p)
			require.NotEmpty(t, space)
			n := copy(space, rest[:min(len(rest), 5000)])
			b.W, rest = b.W+n, rest[n:]
			b.shrink(p)
			if b.W-b.R < readSize {
				require.Len(t, b.B, readSize)
			}
			for exhausted {
				buf := bulk.get()
				if held = append(held, buf); buf == nil {
					break
				}
			}
		}
		assert.True(t, bytes.Equal(want, b.B[b.R:b.W]))
		for _, buf := range held {
			if buf != nil {
				bulk.put(buf)
			}
		}
	}
}

func TestReadsAreSmallWhileMemoryIsShort(t *testing.T) {
	memory := budget.New(1<<20, func() {})
	c := Conn{sock: new(socket), in: &Buffer{busy: true}, pools: new(Pools)}
	c.SetBudget(memory.Reader(netip.Prefix{}))
	assert.Len(t, c.readSpace(), bulkSize)
	memory.Add(1 << 20)
	assert.Len(t, c.readSpace(), readSize)
}
