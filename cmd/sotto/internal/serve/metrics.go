package serve

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/metrics"
	"github.com/sotto-relay/sotto/relay/node"
)

// openMetrics opens the listener of --metrics, or returns nil if there is none. Only operators should
// reach it, because profiles reveal the internals of the process.
func (s *Service) openMetrics() (net.Listener, error) {
	if s.Metrics == "" {
		return nil, nil
	}
	l, err := net.Listen("tcp", s.Metrics)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on --metrics %s: %w; choose another address, or stop the program that uses the port", s.Metrics, err)
	}
	if !isLoopback(l.Addr()) {
		s.Log.Warn("other machines reach the metrics and profiles, without a password: give --metrics a loopback address, or let a firewall keep strangers out",
			"metrics", l.Addr())
	}
	return l, nil
}

// countLimits sets c.OnLimit to a metric. It names the limits as --limit and the log do.
func (res *resources) countLimits(c *node.Config) {
	collector, hit := metrics.NewLimits()
	res.collectors = append(res.collectors, collector)
	var names sync.Map // from limitKey to string; finding a name is too slow for every hit
	c.OnLimit = func(dialect, limit string) {
		key := limitKey{dialect, limit}
		name, ok := names.Load(key)
		if !ok {
			name, _ = key.describe()
			names.Store(key, name)
		}
		hit(dialect, name.(string))
	}
}

// newMetricsServer returns the server for --metrics. Unlike the relay's listeners, it answers until a
// drain has finished.
func (s *Service) newMetricsServer(n *node.Node, res *resources) *http.Server {
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.New(n.Server()), metrics.NewMesh(n.Mesh()), metrics.NewUDP(n.UDPListeners()...),
		metrics.NewCluster(n.Server()), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(metrics.NewBuild(s.Version), metrics.NewWake(n.Server()), metrics.NewLogs(n.Server()), metrics.NewFiles(n.Server()))
	registry.MustRegister(metrics.NewPush(n.Server()))
	registry.MustRegister(metrics.NewRecords(n.Server()))
	registry.MustRegister(metrics.NewPools(n.Server()))
	for _, c := range res.collectors {
		// Listeners may share a certificate.
		if err := registry.Register(c); err != nil && !errors.As(err, new(prometheus.AlreadyRegisteredError)) {
			s.Log.Error("cannot export a metric; please report this as a bug", "err", err)
		}
	}
	if db, ok := res.store.(metrics.Store); ok {
		registry.MustRegister(metrics.NewStore(db))
	}
	if res.database != nil {
		registry.MustRegister(metrics.NewStore(res.database))
	}
	if res.carrier != nil {
		registry.MustRegister(metrics.NewNATS(func() metrics.NATSStats { return metrics.NATSStats(res.carrier.Stats()) }))
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.Handle("GET /healthz", n.Health())
	mux.Handle("GET /readyz", n.Health())
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", serveCommandLine)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      2 * time.Minute, // a profile takes as long as it is asked to
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
}

var httpTarget = regexp.MustCompile(`(?i)(https?://[^/?\x00]*)[/?][^\x00]+`)

// serveCommandLine is like pprof.Cmdline, without the passwords in URLs, and without the paths and
// queries of HTTP URLs, which are secret in many webhooks.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	line := console.Redact(strings.Join(os.Args, "\x00"), os.Args)
	fmt.Fprint(w, httpTarget.ReplaceAllString(line, "$1/xxxxx"))
}

func isLoopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}
