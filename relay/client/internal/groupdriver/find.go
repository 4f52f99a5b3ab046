package groupdriver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// minFindTimeout leaves time for one attempt if the application has turned retries off.
const minFindTimeout = 30 * time.Second

var errNotFetched = fmt.Errorf("%w: it has not supplied the group within Config.RetryTimeout; try again", cause.ErrTemporary)

// Find fetches a group that the application uses and this device does not know, as after a start without a Store. It is no
// error if the identity has no such group at the relay.
//
// mayBeOffline is for work that would be queued if the group were known. It outlasts temporary failures as the outbox does.
// A client with a Store then waits only for the first attempt to connect. One without cannot tell that it has no such group,
// so it waits for a connection too, within the same limit.
func (d *Driver) Find(ctx context.Context, n Name, mayBeOffline bool) error {
	if d.Table.Get(n).State != nil {
		return nil
	}
	if !mayBeOffline {
		return d.findOnce(ctx, n, false)
	}
	policy := d.cfg.Requests.Retry
	limited, cancel := context.WithTimeout(ctx, max(policy.Timeout, minFindTimeout))
	defer cancel()
	err := policy.Do(limited, new(retry.Outage), d.life.Done(), func() error { return d.findOnce(limited, n, d.cfg.HasStore) })
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return errNotFetched
	}
	return err
}

func (d *Driver) findOnce(ctx context.Context, n Name, mayBeOffline bool) error {
	d.awaitFirstAttempt(ctx)
	if mayBeOffline && !d.cfg.Requests.Online() {
		return ctx.Err()
	}
	err := d.cfg.Connections.Retry(ctx, func(*exchange.Conn) error {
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

// needsGroup reports whether an operation would fail as if the client were no member, unless the group is found first.
func (d *Driver) needsGroup(op groups.Op, n Name) bool {
	switch op {
	case groups.Create, groups.Compare, groups.Host:
		return false
	case groups.Leave, groups.SetAdmins, groups.Move:
		return n.Owner == d.Table.Self
	}
	return true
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
