//go:build unix

package cluster

import (
	"bytes"
	"flag"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

var (
	sampleCount = flag.Int("samples", 5, "rounds of each benchmark, after one that warms up")
	sampleTime  = flag.Duration("sample-time", 1200*time.Millisecond, "how long each load runs in a round")
)

func TestMain(m *testing.M) { servetest.Main(m) }

// figures maps units to the values of one round.
type figures map[string]float64

// reportMedians runs the rounds and reports the median of each figure. A round measures all
// competitors in turn, and computes its own ratios.
func reportMedians(b *testing.B, round func(figures)) {
	round(figures{})
	samples := map[string][]float64{}
	for range *sampleCount {
		f := figures{}
		round(f)
		if b.Failed() {
			b.FailNow()
		}
		for unit, value := range f {
			samples[unit] = append(samples[unit], value)
		}
	}
	b.ReportMetric(0, "ns/op") // omits it
	for unit, values := range samples {
		b.ReportMetric(median(values), unit)
	}
}

func median(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// durableDatabase starts PostgreSQL with fsync.
func durableDatabase(b *testing.B) *pgtest.Server {
	return pgtest.New(b, &pgtest.Options{Fsync: true})
}

// A target is a cluster or a single relay under load.
type target struct {
	name     string
	nodes    []*servetest.Process
	database *pgtest.Server // nil for a single relay
}

func clusterTarget(b *testing.B, name string, db *pgtest.Server, args ...string) *target {
	return &target{name, servetest.StartCluster(b, servetest.Thrice(db.URL()), append(args, "--limits", "off")...), db}
}

func singleTarget(b *testing.B) *target {
	return &target{name: "single", nodes: []*servetest.Process{servetest.Serve(b, "--data", b.TempDir(), "--limits", "off")}}
}

// node returns the nodes in rotation.
func (t *target) node(i int) *servetest.Process { return t.nodes[i%len(t.nodes)] }

// rate runs a load that returns its number of operations. It records and returns their rate. On
// Linux it also records the CPU time per operation of the relays, the database and the load itself.
func (t *target) rate(f figures, unit string, load func() int) float64 {
	before, start := t.cpuTimes(), time.Now()
	n := float64(load())
	rate := n / time.Since(start).Seconds()
	f[t.name+"-"+unit+"/s"] = rate
	for part, after := range t.cpuTimes() {
		f[t.name+"-"+part+"-cpu-µs"] = float64((after - before[part]).Microseconds()) / n
	}
	return rate
}

func (t *target) cpuTimes() map[string]time.Duration {
	if runtime.GOOS != "linux" {
		return nil
	}
	var self syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &self)
	times := map[string]time.Duration{"load": time.Duration(self.Utime.Nano() + self.Stime.Nano())}
	for _, node := range t.nodes {
		times["relay"] += cpuTime(node.PID())
	}
	if t.database != nil {
		times["postgres"] = t.database.CPUTime()
	}
	return times
}

// cpuTime returns the CPU time of a process, or zero if it is gone.
func cpuTime(pid int) (total time.Duration) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	for _, field := range fields[11:13] { // utime and stime
		ticks, _ := strconv.Atoi(field)
		total += time.Duration(ticks) * 10 * time.Millisecond
	}
	return total
}

// metric returns the sum of a metric without labels over all nodes.
func (t *target) metric(b *testing.B, name string) (sum float64) {
	for _, node := range t.nodes {
		_, rest, found := strings.Cut(node.Scrape("/metrics"), "\n"+name+" ")
		require.True(b, found, name)
		value, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
		require.NoError(b, err)
		sum += value
	}
	return sum
}

// memory returns the bytes of heap and stacks that all nodes use after garbage collection. live
// omits the free space in the heap's spans.
func (t *target) memory(b *testing.B) (inUse, live float64) {
	for _, node := range t.nodes {
		for range 3 { // pools are emptied and stacks shrink in steps
			node.Scrape("/debug/pprof/heap?gc=1")
		}
	}
	stacks := t.metric(b, "go_memstats_stack_inuse_bytes")
	return stacks + t.metric(b, "go_memstats_heap_inuse_bytes"), stacks + t.metric(b, "go_memstats_heap_alloc_bytes")
}
