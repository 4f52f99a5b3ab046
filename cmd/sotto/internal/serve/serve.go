// Package serve implements sotto serve. New checks the Options, and Run opens the resources that they
// name, starts a relay/node.Node and connects it to the process: its signals, log, metrics and service
// manager. The package also defines the names of the limits and the presets.
package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/node"
)

// Run relays until ctx ends and then drains, or until something fails.
func (s *Service) Run(ctx context.Context) (err error) {
	// Catch these signals first, because either would end the program while it opens a large store. Log
	// rotation sends SIGHUP, and SIGPIPE comes when the reader of the log has exited.
	reload, broken := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(reload)
	defer signal.Stop(broken)
	if err := removeReady(s.ReadyFile); err != nil {
		return err
	}
	memlimit.SetRuntimeLimit()
	memlimit.KeepHeadroom()
	res, err := s.openResources(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, res.close()) }()
	id := res.identity
	if err := s.openCluster(ctx, res, id); err != nil {
		return err
	}
	s.skipUnavailablePort()
	config, err := s.nodeConfig(id, res)
	if err != nil {
		return err
	}
	config.DescribeLimit = DescribeLimit
	res.countLimits(&config)
	metricsListener, err := s.openMetrics()
	if err != nil {
		return err
	}
	if metricsListener != nil {
		defer metricsListener.Close()
	}
	n, err := node.New(config)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" {
		flags := "--listen or --port"
		if failed, ok := errors.AsType[*netconn.ListenError](err); ok && failed.IsSTUN {
			flags = "--stun"
		}
		return fmt.Errorf("%w; choose another %s, or stop the program that uses the port", err, flags)
	} else if err != nil {
		return err
	}

	s.recordFilePlace(ctx, res)
	stopPlainSites := s.servePlainSites(res.plainSites) // after the node has bound its ports, of which 80 may be one
	defer stopPlainSites()

	r := &runningNode{Service: s, node: n, stopped: make(chan error, 2)}
	r.tasks.Go(func() { r.stopped <- n.Run(context.Background()) })
	if metricsListener != nil {
		r.metricsServer = s.newMetricsServer(n, res)
		r.tasks.Go(func() { r.stopped <- r.metricsServer.Serve(metricsListener) })
	}
	if err = r.announce(id, metricsListener); err == nil {
		err = r.wait(ctx, reload)
	}
	r.shutdown(context.WithoutCancel(ctx))
	return err
}

// A runningNode connects a node to the process: its signals, log and service manager.
type runningNode struct {
	*Service
	node          *node.Node
	metricsServer *http.Server // nil without --metrics
	tasks         sync.WaitGroup
	stopped       chan error // the result of each task
}

// announce reports that the relay is ready. metricsListener may be nil.
func (r *runningNode) announce(id *crypto.Identity, metricsListener net.Listener) error {
	ready := &Readiness{Key: id.String()}
	for i, url := range r.node.URLs() {
		ready.Listeners = append(ready.Listeners, readyListener{url})
		if e := r.endpoints[i]; r.demo != nil && e.isWeb() {
			r.Log.Info("serving the demo", "url", e.demoURL(url))
			fmt.Fprintln(r.Console.Stdout, "Demo:", e.demoURL(url))
		}
	}
	if metricsListener != nil {
		ready.Metrics = "http://" + metricsListener.Addr().String() + "/metrics"
		r.Log.Info("serving metrics", "metrics", ready.Metrics)
	}
	r.Log.Info("ready", "listeners", ready.Listeners, slog.String(console.RelayKeyAttr, id.String()))
	if err := writeReady(r.ReadyFile, ready); err != nil {
		return err
	}
	if r.onReady != nil {
		r.onReady(ready)
	}
	r.notify("READY=1", "STATUS=relaying")
	return nil
}

// wait returns when ctx ends, or with the error of a task that has stopped. Meanwhile it reloads
// files on request.
func (r *runningNode) wait(ctx context.Context, reload <-chan os.Signal) error {
	for {
		select {
		case err := <-r.stopped:
			return err
		case <-ctx.Done():
			return nil
		case <-reload:
			r.reload()
		}
	}
}

func (r *runningNode) reload() {
	r.notify("RELOADING=1")
	status := "STATUS=relaying"
	if failures, ok := r.node.Reload().(interface{ Unwrap() []error }); ok {
		for _, err := range failures.Unwrap() {
			r.Log.Error("cannot reload; the previous version stays in use until the file is corrected and SIGHUP is sent again", "err", err)
		}
		status += "; the last reload failed, so earlier settings are still in use; see the log"
	} else {
		r.Log.Info("reloaded")
	}
	r.notify("READY=1", status)
}

// shutdown drains, and returns when everything has ended. The metrics go last.
func (r *runningNode) shutdown(ctx context.Context) {
	const spare = 5 * time.Second // for the steps after the drain
	srv := r.node.Server()
	r.Log.Info("draining", "within", r.Drain)
	r.notify("STOPPING=1", fmt.Sprintf("STATUS=draining, %d connections", srv.Stats().Sessions),
		fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (r.Drain+spare).Microseconds()))
	ctx, cancel := context.WithTimeout(ctx, r.Drain)
	defer cancel()
	if r.node.Shutdown(ctx) != nil {
		r.Log.Warn("some queued messages were not sent in time; raise --drain to wait longer")
	}
	if r.metricsServer != nil {
		_ = r.metricsServer.Close()
	}
	r.tasks.Wait()
	r.Log.Info("ended")
}

// StartLocal runs a relay without limits on a free loopback port, until ctx is done or stop is called.
func StartLocal(ctx context.Context, con *console.Console, version string) (url string, stop func(), err error) {
	log, err := console.NewLogger(con.Stderr, "error", "text")
	if err != nil {
		return "", nil, err
	}
	limits, err := ParseLimits("off", nil)
	if err != nil {
		return "", nil, err
	}
	ready, ended := make(chan string, 1), make(chan error, 1)
	s := &Service{
		Options:   Options{Console: con, Log: log, Version: version, Memory: true},
		endpoints: []*endpoint{{scheme: "ws", host: "127.0.0.1:0", dialect: "brep"}}, limits: limits,
		onReady: func(r *Readiness) { ready <- r.Listeners[0].URL },
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() { ended <- s.Run(ctx) }()
	select {
	case err := <-ended:
		cancel()
		return "", nil, cmp.Or(err, console.ErrInterrupted)
	case url := <-ready:
		return url, func() { cancel(); <-ended }, nil
	}
}
