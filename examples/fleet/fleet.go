package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/service"
)

// A fleet runs in one process what would be many machines: replicas, a load balancer in front of them, and devices.
type fleet struct {
	config   backendConfig
	dir      string
	replicas []atomic.Pointer[backend] // nil while one is stopped
	requests atomic.Uint64
	balancer http.Server
	devices  []*device
}

// start starts everything. Call shutdown even if it fails.
func (f *fleet) start(ctx context.Context, replicas, devices int) error {
	f.replicas = make([]atomic.Pointer[backend], replicas)
	for i := range replicas {
		err := f.startReplica(ctx, i)
		if err != nil {
			return err
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	f.balancer.Handler = http.HandlerFunc(f.balance)
	f.balancer.ReadHeaderTimeout = 15 * time.Second
	go f.balancer.Serve(l)

	url := fmt.Sprintf("ws://%s/#%s", l.Addr(), f.config.relay.Public())
	for i := range devices {
		id, err := crypto.GenerateIdentity()
		if err != nil {
			return err
		}
		key := id.Public()
		cfg := deviceConfig{identity: id, url: url, token: f.config.db.enroll(key), backend: f.config.identity.Public()}
		d := &device{deviceConfig: cfg, dir: filepath.Join(f.dir, fmt.Sprint("device-", i))}
		err = d.start(ctx)
		if err != nil {
			return err
		}
		f.devices = append(f.devices, d)
	}
	return nil
}

// balance passes requests to the replicas in turn.
func (f *fleet) balance(w http.ResponseWriter, r *http.Request) {
	turn := f.requests.Add(1) % uint64(len(f.replicas))
	b := f.replicas[turn].Load()
	if b == nil {
		http.Error(w, "the backend is restarting", http.StatusServiceUnavailable)
		return
	}
	b.node.Handler().ServeHTTP(w, r)
}

// setThermostat tries the replicas in turn, from first on, until one is running and has sent the command.
func (f *fleet) setThermostat(ctx context.Context, first int, device crypto.PublicKey, celsius int) ([]int, error) {
	for turn := first; ctx.Err() == nil; turn++ {
		if b := f.replicas[turn%len(f.replicas)].Load(); b != nil {
			settings, err := b.setThermostat(ctx, device, celsius)
			if !errors.Is(err, service.ErrNotDelivered) { // after any other error, the command may have run
				return settings, err
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil, ctx.Err()
}

func (f *fleet) startReplica(ctx context.Context, i int) error {
	b, err := startBackend(ctx, f.config, filepath.Join(f.dir, fmt.Sprint("backend-", i)))
	f.replicas[i].Store(b)
	return err
}

func (f *fleet) stopReplica(ctx context.Context, i int) error {
	b := f.replicas[i].Swap(nil)
	if b == nil {
		return nil
	}
	return b.shutdown(ctx)
}

func (f *fleet) shutdown(ctx context.Context) error {
	var errs []error
	for _, d := range f.devices {
		errs = append(errs, d.shutdown(ctx))
	}
	for i := range f.replicas {
		errs = append(errs, f.stopReplica(ctx, i))
	}
	errs = append(errs, f.balancer.Shutdown(ctx))
	return errors.Join(errs...)
}
