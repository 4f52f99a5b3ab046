package client

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// ForgetRelay deletes the key that config.Store has for the relay at address, so that the next Client of config.Identity
// trusts the first key that it sees there. Call it only after the relay's operator has confirmed that the key has changed.
//
// address is config.Address, or the address of an entry in config.Relays or config.Others. To get the config for a URL, call
// dial.Config. It is not an error if the Store has no key for the address. Config.Trust and running Clients are not affected.
func ForgetRelay(ctx context.Context, config *Config, address string) error {
	if config.Identity == nil || config.Store == nil || address == "" {
		return errors.New("client: ForgetRelay requires Config.Identity, Config.Store and the relay's address")
	}
	s := &store.Store{State: config.Store, Identity: config.Identity}
	return s.ForgetRelay(ctx, address)
}

// newKeeper returns the part that keeps the Client logged in. It needs the Client's outbox and its table of requests.
func newKeeper(ctx context.Context, c *Client, s *store.Store) (*connection.Keeper, error) {
	app := &c.cfg
	cfg := connection.Config{
		Identity:      app.Identity,
		Mode:          c.mode,
		First:         connection.Relay{Address: app.Address, Dial: app.Dial, Key: app.Relay},
		Others:        make(map[string]connection.Relay),
		Discover:      app.Discover,
		Trust:         app.Trust,
		Token:         app.Token,
		Credential:    app.Credential,
		ShareToken:    app.ShareToken,
		AllowLegacy:   app.AllowLegacy,
		Encrypted:     app.Encrypted,
		LargeLetters:  app.LargeLetters,
		PingInterval:  app.PingInterval,
		Backoff:       retry.Backoff{Min: app.BackoffMin, Max: app.BackoffMax},
		Messages:      connection.Bucket{Rate: app.MessageRate, Burst: app.MessageBurst},
		Bytes:         connection.Bucket{Rate: app.ByteRate, Burst: app.ByteBurst},
		Requests:      c.requests,
		BeforeAttempt: c.out.Expire,
		ClockError:    func(ahead time.Duration) error { return &ClockError{ahead} },
		Now:           app.Now,
		Logger:        app.Logger,
		Trace: connection.Trace{
			Disconnected: app.Trace.Disconnected,
			Primary:      app.Trace.Primary,
			FirstContact: app.Trace.FirstContact,
			Unencrypted:  app.Trace.Unencrypted,
			ClockSkew:    func(ahead time.Duration) { app.Trace.ClockSkew(&ClockError{ahead}) },
		},
	}
	for _, r := range app.Relays {
		cfg.Relays = append(cfg.Relays, connection.Relay(r))
	}
	for address, o := range app.Others {
		cfg.Others[address] = connection.Relay{Address: address, Dial: o.Dial, Key: o.Relay}
	}
	if app.Store != nil {
		cfg.Store = s
	}
	return connection.NewKeeper(ctx, cfg)
}
