package fairshare

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		a, b := netip.MustParsePrefix("192.0.2.1/32"), netip.MustParsePrefix("192.0.2.2/32")
		take := func(source netip.Prefix, used, cost float64) (n int) {
			for n < 1000 && g.Allow(source, used, cost, time.Hour) {
				n++
			}
			return n
		}
		assert.Equal(t, 1000, take(a, 0.87, 0.01))
		assert.Equal(t, 8, take(a, 0.88, share/8))
		assert.Equal(t, 1000, take(a, 0.88, 0), "no growth")
		assert.Equal(t, 1000, take(netip.Prefix{}, 0.88, share))
		assert.Equal(t, 1, take(b, 0.88, 3*share), "one entry may have any size")

		time.Sleep(time.Hour + time.Second)
		assert.Equal(t, 8, take(a, 0.88, share/8))
		assert.Zero(t, take(b, 0.88, share/8), "it is still paying")
	})
}

// These are the numbers of docs/reference/threats.md, "Filling a public relay".
func TestSourcesThatFillTheLastEighth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sourcesToFill := func(cost float64) (n int) {
			var g Guard
			for used := threshold; used < 1; n++ {
				source := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 32)
				for g.Allow(source, used, cost, time.Hour) {
					used += cost
				}
			}
			return n
		}
		assert.Equal(t, 256, sourcesToFill(1.0/(1<<16)))
		assert.Equal(t, 32, sourcesToFill(4.0/1024), "messages of 4 MiB in 1 GiB")
		assert.Equal(t, 8, sourcesToFill(4.0/256), "retained values of 4 MiB in 256 MiB")
	})
}
