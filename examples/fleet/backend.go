package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/relay/node"
)

// A backendConfig is the same for all replicas.
type backendConfig struct {
	relay, backend *crypto.Identity
	db             *database
	postgresURL    string // if empty, there is one replica, which keeps waiting letters on its disk
}

// A backend is one replica of the service: a relay, and a client of it that saves readings and sends commands.
type backend struct {
	db      *database
	node    *node.Node
	client  *client.Client
	closers []io.Closer // in the order in which they were opened
}

func startBackend(ctx context.Context, cfg backendConfig, dir string) (*backend, error) {
	b := &backend{db: cfg.db}
	err := b.startRelay(ctx, cfg, dir)
	if err == nil {
		err = b.startClient(ctx, cfg, dir)
	}
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *backend) startRelay(ctx context.Context, cfg backendConfig, dir string) error {
	login := access{db: cfg.db, backend: cfg.backend.Public()}
	config := node.Config{Identity: cfg.relay, Access: login, Policy: relay.Policy{Send: login.checkLetter}}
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

func (b *backend) startClient(ctx context.Context, cfg backendConfig, dir string) error {
	store, err := state.Open(filepath.Join(dir, "client"))
	if err != nil {
		return err
	}
	b.closers = append(b.closers, store)
	b.client, err = client.New(ctx, &client.Config{
		Identity:       cfg.backend,
		Dial:           b.node.Dialer("brep"),
		Store:          store,
		SharedIdentity: true, // one replica gets the letters, and another takes over when it stops
	})
	if err != nil {
		return err
	}
	go handleLetters(ctx, b.client, b.saveReading)
	return nil
}

// saveReading waits for the database if necessary. The relay keeps the letter until it has returned.
func (b *backend) saveReading(ctx context.Context, letter *client.Letter) error {
	var r reading
	err := json.Unmarshal(letter.Data, &r)
	if err != nil || letter.Protection != client.ProtectionSealed {
		return client.ErrDiscarded
	}
	for b.db.insert(letter.From, r) != nil {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// sendCommand returns when the command is on disk. The device need not be online.
func (b *backend) sendCommand(ctx context.Context, device crypto.PublicKey, command string) error {
	_, err := b.client.Send(ctx, device, client.Text(command), client.NoWait())
	return err
}

// revoke disconnects a device, at whichever replica it is.
func (b *backend) revoke(device crypto.PublicKey) error {
	b.db.revoke(device)
	return b.node.Reload()
}

// shutdown stops the client first, which needs the relay to finish its work, and the stores last.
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
