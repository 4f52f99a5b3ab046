package metrics

import (
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
)

// NewBuild returns the collector of sotto_build_info. Its labels are the given version of the
// program, the revision that the go command recorded in it or "unknown", and the version of Go.
func NewBuild(version string) prometheus.Collector {
	labels := prometheus.Labels{"version": version, "revision": "unknown", "goversion": runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				labels["revision"] = s.Value
			}
		}
	}
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "sotto_build_info", Help: "Always 1. The labels describe the build of the program.", ConstLabels: labels,
	}, func() float64 { return 1 })
}
