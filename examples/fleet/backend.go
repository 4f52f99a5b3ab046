package main

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/node"
)

// commandLifetime keeps a device that has been offline from acting on an old command.
const commandLifetime = 10 * time.Minute

// A backendConfig is the same for all replicas.
type backendConfig struct {
	relay       *crypto.Identity
	identity    *crypto.Identity // of the backend
	db          *database
	postgresURL string // if empty, there is one replica, which keeps waiting letters on its disk
}

// A backend is one replica of the service: a relay, and a client of it that saves readings and sends commands.
type backend struct {
	db      *database
	node    *node.Node
	client  *client.Client
	service *service.Service
	closers []io.Closer // in the order in which they were opened
}

func startBackend(ctx context.Context, cfg backendConfig, dir string) (*backend, error) {
	b := &backend{db: cfg.db}
	err := b.startRelay(ctx, cfg, dir)
	if err == nil {
		err = b.startClient(ctx, cfg.identity)
	}
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *backend) startRelay(ctx context.Context, cfg backendConfig, dir string) error {
	config := node.Config{Identity: cfg.relay, Access: access{db: cfg.db, backend: cfg.identity.Public()}}
	if cfg.postgresURL == "" {
		store, err := disk.Open(filepath.Join(dir, "relay"), nil)
		if err != nil {
			return err
		}
		config.Store = store
		b.closers = append(b.closers, store)
	} else {
		cluster, err := postgres.Open(ctx, cfg.postgresURL, &postgres.Options{Schema: "sotto_fleet", NodeName: filepath.Base(dir)})
		if err != nil {
			return err
		}
		config.Cluster = cluster
		b.closers = append(b.closers, cluster)
	}
	var err error
	b.node, err = node.New(config)
	if err != nil {
		return err
	}
	b.closers = append(b.closers, b.node)
	return nil
}

func (b *backend) startClient(ctx context.Context, id *crypto.Identity) (err error) {
	b.client, err = client.New(ctx, &client.Config{Identity: id, Dial: b.node.Dialer("brep"), Pool: true})
	if err != nil {
		return err
	}
	b.closers = append(b.closers, b.client)
	b.service = service.New(b.client, channel.AllowAll, nil) // the relay admits only enrolled devices
	b.service.Handle("reading", service.JSON(b.saveReading))
	go b.service.Run(ctx, client.Concurrently(8)) // which logs why it stops
	return nil
}

// saveReading fails while the database is down. The relay then gives the reading to any replica again, after a pause.
func (b *backend) saveReading(_ context.Context, job *service.Request, r reading) (any, error) {
	err := b.db.insert(job.From, r)
	if errors.Is(err, errUnknownDevice) {
		return nil, client.ErrDiscarded
	}
	return nil, err
}

// setThermostat returns the device's settings so far, and waits for a device that is offline. The answer is not stored,
// so a crash of the device or of this replica can lose it although the command has run.
func (b *backend) setThermostat(ctx context.Context, device crypto.PublicKey, celsius int) ([]int, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLifetime)
	defer cancel()
	return service.RequestJSON[[]int](ctx, b.service, device, "set-thermostat", celsius)
}

// revoke disconnects a device, at whichever replica it is. Soon after an outage, the replicas may not reach each other yet.
func (b *backend) revoke(ctx context.Context, device crypto.PublicKey) error {
	b.db.revoke(device)
	for {
		err := b.node.Reload()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return err
		}
	}
}

// shutdown stops the client first, which needs the relay to finish its jobs and requests, and the store last.
func (b *backend) shutdown(ctx context.Context) error {
	return errors.Join(b.client.Shutdown(ctx), b.node.Shutdown(ctx), b.close())
}

func (b *backend) close() error {
	var errs []error
	for _, c := range slices.Backward(b.closers) {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
