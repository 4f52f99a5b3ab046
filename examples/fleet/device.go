package main

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/service"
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

// A device submits readings and answers commands.
type device struct {
	deviceConfig
	dir      string
	client   *client.Client
	service  *service.Service
	store    io.Closer
	sent     []reading
	settings []int // needs no lock, since the backend's commands run one at a time
}

// start may be called again after shutdown.
func (d *device) start(ctx context.Context) error {
	store, err := state.Open(d.dir)
	if err != nil {
		return err
	}
	options := &dial.Options{Token: d.token, Configure: func(c *client.Config) { c.Store = store }}
	c, err := dial.Connect(ctx, d.url, d.identity, options)
	if err != nil {
		return errors.Join(err, store.Close())
	}
	d.client = c
	d.store = store
	d.service = service.New(c, channel.Allow(d.backend), nil)
	d.service.Handle("set-thermostat", service.JSON(d.setThermostat))
	go d.service.Run(ctx) // which logs why it stops
	return nil
}

// sendReading returns when the reading is on disk. The client delivers it as soon as it can.
func (d *device) sendReading(ctx context.Context) error {
	r := reading{Number: len(d.sent) + 1, Celsius: 20 + rand.NormFloat64()}
	err := service.SubmitJSON(ctx, d.service, d.backend, "reading", r, service.WithSendOptions(client.NoWait()))
	if err != nil {
		return err
	}
	d.sent = append(d.sent, r)
	return nil
}

// setThermostat answers with all settings so far.
func (d *device) setThermostat(_ context.Context, _ *service.Request, celsius int) ([]int, error) {
	d.settings = append(d.settings, celsius)
	return d.settings, nil
}

func (d *device) shutdown(ctx context.Context) error {
	return errors.Join(d.client.Shutdown(ctx), d.store.Close())
}
