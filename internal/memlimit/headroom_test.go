package memlimit

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHeadroomFollowsTheLiveHeap(t *testing.T) {
	if os.Getenv("HEADROOM_TEST") == "" { // the setting lasts, so it needs a process of its own
		cmd := exec.Command(os.Args[0], "-test.run", t.Name())
		cmd.Env = append(os.Environ(), "HEADROOM_TEST=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	awaitPercent := func(want uint64) {
		require.Eventually(t, func() bool {
			runtime.GC()
			percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(percent)
			return percent[0].Value.Uint64() == want
		}, time.Minute, time.Millisecond, "GOGC is not %d", want)
	}
	adjustGC(minHeadroom)
	awaitPercent(800)
	large := make([]byte, 2*minHeadroom)
	awaitPercent(100)
	runtime.KeepAlive(large)
	awaitPercent(800)
}
