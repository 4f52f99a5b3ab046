package main

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/state"
)

// A reading is what a device sends to the backend.
type reading struct {
	Number  int     `json:"number"`
	Celsius float64 `json:"celsius"`
}

// A deviceConfig is what a device is given when it is enrolled.
type deviceConfig struct {
	identity   *crypto.Identity
	url, token string
	backend    crypto.PublicKey
}

// A device sends readings and gets commands.
type device struct {
	client  *client.Client
	store   io.Closer
	backend crypto.PublicKey
	sent    []reading

	mu       sync.Mutex
	commands []string
}

func startDevice(ctx context.Context, cfg deviceConfig, dir string) (*device, error) {
	store, err := state.Open(dir)
	if err != nil {
		return nil, err
	}
	options := &dial.Options{Token: cfg.token, Configure: func(c *client.Config) { c.Store = store }}
	c, err := dial.Connect(ctx, cfg.url, cfg.identity, options)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	d := &device{client: c, store: store, backend: cfg.backend}
	go c.Handle(ctx, d.runCommand) // which logs why it stops
	return d, nil
}

// sendReading returns when the reading is on disk. The client delivers it as soon as it can.
func (d *device) sendReading(ctx context.Context) error {
	r := reading{Number: len(d.sent) + 1, Celsius: 20 + rand.NormFloat64()}
	_, err := d.client.Send(ctx, d.backend, client.JSON(r), client.NoWait())
	if err != nil {
		return err
	}
	d.sent = append(d.sent, r)
	return nil
}

func (d *device) runCommand(_ context.Context, letter *client.Letter) error {
	if letter.From != d.backend {
		return client.ErrDiscarded
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.commands = append(d.commands, letter.Text())
	return nil
}

func (d *device) commandsRun() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.commands)
}

func (d *device) shutdown(ctx context.Context) error {
	return errors.Join(d.client.Shutdown(ctx), d.store.Close())
}
