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
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/relay/node"
)

// commandLifetime keeps a device that has been offline from acting on an old command.
const commandLifetime = 10 * time.Minute

// backendKeys has a key for each replica. The letters to one key have one consumer, which keeps them in order, so
// replicas share the load by dividing the devices among their keys.
type backendKeys []*crypto.Identity

// serving returns the key with which a device exchanges letters.
func (keys backendKeys) serving(device crypto.PublicKey) crypto.PublicKey {
	return keys[int(device[0])%len(keys)].Public()
}

// A backendConfig is the same for all replicas.
type backendConfig struct {
	relay       *crypto.Identity
	keys        backendKeys
	db          *database
	postgresURL string // if empty, there is one replica, which keeps waiting letters on its disk
}

// A backend is one replica of the service: a relay, and clients of it that save readings and send commands.
// It gets the letters to its own key, and stands by for the keys of the other replicas.
type backend struct {
	db      *database
	node    *node.Node
	keys    backendKeys
	clients map[crypto.PublicKey]*client.Client
	closers []io.Closer // in the order in which they were opened
}

func startBackend(ctx context.Context, cfg backendConfig, replica int, dir string) (*backend, error) {
	b := &backend{db: cfg.db, keys: cfg.keys, clients: make(map[crypto.PublicKey]*client.Client)}
	err := b.startRelay(ctx, cfg, dir)
	if err == nil {
		err = b.startClients(ctx, cfg.keys[replica].Public(), dir)
	}
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *backend) startRelay(ctx context.Context, cfg backendConfig, dir string) error {
	config := node.Config{Identity: cfg.relay, Access: access{db: cfg.db, backend: cfg.keys}}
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

func (b *backend) startClients(ctx context.Context, own crypto.PublicKey, dir string) error {
	store, err := state.Open(filepath.Join(dir, "client"))
	if err != nil {
		return err
	}
	b.closers = append(b.closers, store)
	for _, id := range b.keys {
		c, err := client.New(ctx, &client.Config{
			Identity:       id,
			Dial:           b.node.Dialer("brep"),
			Store:          store,
			SharedIdentity: true, // one replica gets the letters, and another takes over when it stops
		})
		if err != nil {
			return err
		}
		b.clients[id.Public()] = c
		b.closers = append(b.closers, c)
		go c.Handle(ctx, b.saveReading) // which logs why it stops
	}
	return b.clients[own].ClaimPrimary(ctx) // from the replica that has stood in
}

// saveReading tries again while the database is down. The device's later readings wait, and the relay keeps them all.
func (b *backend) saveReading(_ context.Context, letter *client.Letter) error {
	var r reading
	err := json.Unmarshal(letter.Data, &r)
	if err != nil {
		return client.ErrDiscarded
	}
	err = b.db.insert(letter.From, r)
	if errors.Is(err, errUnknownDevice) {
		return client.ErrDiscarded
	}
	if err != nil {
		return client.RetryAfter(min(time.Duration(letter.Attempt)*250*time.Millisecond, time.Minute))
	}
	return nil
}

// sendCommand returns when the command is on disk. The device need not be online.
func (b *backend) sendCommand(ctx context.Context, device crypto.PublicKey, command string) error {
	c := b.clients[b.keys.serving(device)] // one that stands by can send too
	_, err := c.Send(ctx, device, client.Text(command), client.Deadline(time.Now().Add(commandLifetime)), client.NoWait())
	return err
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

// shutdown stops the clients first, which need the relay to finish their work, and the stores last.
func (b *backend) shutdown(ctx context.Context) error {
	var errs []error
	for _, c := range b.clients {
		errs = append(errs, c.Shutdown(ctx))
	}
	errs = append(errs, b.node.Shutdown(ctx), b.close())
	return errors.Join(errs...)
}

func (b *backend) close() error {
	var errs []error
	for _, c := range slices.Backward(b.closers) {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
