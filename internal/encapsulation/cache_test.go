package encapsulation

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A numberedCache numbers its encapsulations from 1.
type numberedCache struct {
	*Cache
	made atomic.Uint32
	jump time.Duration // of the wall clock
}

func withCache(t *testing.T, test func(*testing.T, *numberedCache)) {
	synctest.Test(t, func(t *testing.T) {
		c := new(numberedCache)
		c.Cache = NewCache(func() time.Time { return time.Now().Add(c.jump) })
		defer c.Close()
		test(t, c)
	})
}

func (c *numberedCache) number(recipient, id int) int {
	key := Key{Owner: [32]byte{byte(recipient), byte(recipient >> 8)}}
	e := c.For(key, [16]byte{byte(id), byte(id >> 8)}, func() Encapsulation {
		return Encapsulation{Bytes: binary.BigEndian.AppendUint32(nil, c.made.Add(1))}
	})
	return int(binary.BigEndian.Uint32(e.Bytes))
}

func (c *numberedCache) len() int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries)
}

func TestEntryEndsAtARepeatedIDOrAfterManyLetters(t *testing.T) {
	withCache(t, func(t *testing.T, c *numberedCache) {
		assert.Equal(t, []int{1, 1, 2, 3, 3}, []int{c.number(0, 0), c.number(0, 1), c.number(1, 2), c.number(0, 1), c.number(0, 0)})
		for id := 2; id < maxLetters; id++ {
			require.Equal(t, 3, c.number(0, id))
		}
		assert.Equal(t, 4, c.number(0, maxLetters))
	})
}

func TestEntryEndsAfterAMinuteByEitherClock(t *testing.T) {
	withCache(t, func(t *testing.T, c *numberedCache) {
		for i, jump := range []time.Duration{0, lifetime, 0} {
			c.jump = jump
			assert.Equal(t, i+1, c.number(0, i))
		}
		time.Sleep(lifetime - time.Millisecond)
		c.jump = -lifetime
		assert.Equal(t, 3, c.number(0, 3))
		time.Sleep(time.Millisecond)
		assert.Zero(t, c.len())
	})
}

func TestFullOrClosedCacheSharesNothingMore(t *testing.T) {
	withCache(t, func(t *testing.T, c *numberedCache) {
		for recipient := range maxEntries {
			c.number(recipient, 0)
		}
		assert.NotEqual(t, c.number(maxEntries, 0), c.number(maxEntries, 1))
		assert.Equal(t, 1, c.number(0, 1))
		c.Close()
		assert.NotEqual(t, c.number(0, 2), c.number(0, 3))
		assert.Zero(t, c.len())
	})
}

func TestConcurrentLettersWithOneIDShareNothing(t *testing.T) {
	withCache(t, func(t *testing.T, c *numberedCache) {
		var used sync.Map
		var senders sync.WaitGroup
		for range 8 {
			senders.Go(func() {
				for id := range 500 {
					_, twice := used.LoadOrStore([2]int{c.number(0, id), id}, nil)
					assert.False(t, twice)
				}
			})
		}
		senders.Wait()
	})
}
