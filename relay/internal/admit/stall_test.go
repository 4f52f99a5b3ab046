package admit

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/budget"
)

func TestPagesAreJudgedByAverageProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const buffered, step = 4 << 20, 1400 << 10 // as with Linux's largest send buffer
		b := budget.New(100, nil)
		b.Add(100)
		var watch StallWatch[string]
		closed := make(map[string]time.Duration)
		for elapsed := time.Duration(0); elapsed < 5*time.Minute; elapsed += stallInterval {
			conns := make(map[string]Usage)
			for name, written := range map[string]int64{
				"30 KiB/s in steps": buffered + int64(elapsed.Seconds())*30<<10/step*step,
				"1 KiB/s":           1 + int64(elapsed.Seconds())<<10,
				"never reads":       buffered,
			} {
				if closed[name] == 0 {
					conns[name] = Usage{Pages: 4_000_000, Written: written}
				}
			}
			for _, name := range watch.Check(b, maps.All(conns)) {
				closed[name] = elapsed
			}
			time.Sleep(stallInterval)
		}
		require.Equal(t, map[string]time.Duration{"1 KiB/s": stallInterval, "never reads": maxPageGrace + stallInterval}, closed)
	})
}
