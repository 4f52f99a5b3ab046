package groupdriver

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// Find fetches a group that the application uses and this device does not know, as after a start without a Store. It is no
// error if the identity has no such group at the relay. With mayBeOffline, it waits only for the first attempt to connect.
func (d *Driver) Find(ctx context.Context, n Name, mayBeOffline bool) error {
	if d.Table.Get(n).State != nil {
		return nil
	}
	d.awaitFirstAttempt(ctx)
	if mayBeOffline && !d.cfg.Requests.Online() {
		return ctx.Err()
	}
	err := d.cfg.Connections.Retry(ctx, func(*exchange.Link) error {
		connected, cancel := d.Accepted.whileConnected(ctx)
		defer cancel()
		d.Accepted.refresh(connected)
		if d.Accepted.hasEnded(n) { // the relay's roster may still list the identity
			return nil
		}
		err := d.Call(ctx, n, groups.Call{Op: groups.Compare})
		if mayBeOffline && errors.Is(err, exchange.ErrDisconnected) {
			return nil
		}
		return err
	})
	if err == nil || d.Table.Get(n).State != nil || errors.Is(err, groups.ErrNoKey) || errors.Is(err, groups.ErrUnsupported) {
		return nil
	}
	return fmt.Errorf("client: fetching the group from the relay: %w", err)
}

func (d *Driver) awaitFirstAttempt(ctx context.Context) {
	select {
	case <-d.cfg.Attempted:
	case <-d.life.Done():
	case <-ctx.Done():
	}
}

// CatchUp waits until the client has the groups that its identity has on other devices, or ctx or the connection ends.
// An application that found no groups might make new ones. It may be called once, after the first login.
func (d *Driver) CatchUp(ctx context.Context) {
	caughtUp := make(chan struct{})
	_ = d.locked(ctx, func() { d.caughtUp = caughtUp })
	select {
	case <-caughtUp:
	case <-d.life.Done():
	case <-ctx.Done():
	}
}

// checkCaughtUp ends CatchUp if nothing is left to wait for. The caller holds the lock.
func (d *Driver) checkCaughtUp() {
	if d.caughtUp == nil || d.env.Status == groups.Connecting || d.env.Listing {
		return
	}
	for _, g := range d.running {
		if g.State == nil && !g.IsIdle() && (g.Owner == d.Table.Self || d.Accepted.includes(g.name())) {
			return
		}
	}
	close(d.caughtUp)
	d.caughtUp = nil
}
