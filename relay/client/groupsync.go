package client

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

const (
	syncPoll  = 10 * time.Millisecond
	syncRetry = 500 * time.Millisecond // after the inbox was full
	syncFlush = 2 * time.Second        // for letters to reach the relay
)

// LacksPrimary reports whether the relay confirms that only secondary sessions of this identity are logged in.
// A secondary Client can then start one with Config.GroupsOnly, and displace nobody. It returns false after any error.
func (c *Client) LacksPrimary(ctx context.Context) bool { return c.sender.lacksPrimary(ctx) }

// SyncGroups waits until the Client has handled the letters about groups that wait at the relay, such as
// requests to join, and has no work on its groups in progress. It then waits up to 2 s for the relay to have
// the resulting letters. A program that runs briefly calls it before Close.
func (c *Client) SyncGroups(ctx context.Context) error {
	for !c.cfg.Secondary {
		if err := c.sender.passInbox(ctx); err == nil || isRefused(err, frame.CodeDenied) { // a policy may forbid the signal
			break
		} else if !isFull(err) {
			return err
		} else if err := c.pause(ctx, syncRetry); err != nil {
			return err
		}
	}
	for !c.groups.links.IsIdle() || !c.groups.driver.IsIdle() {
		if err := c.pause(ctx, syncPoll); err != nil {
			return err
		}
	}
	c.groups.driver.Accepted.Settle(ctx)
	for range syncFlush / syncPoll {
		if !slices.ContainsFunc(c.Pending(), func(p Pending) bool { return p.Status == Queued }) {
			break
		} else if err := c.pause(ctx, syncPoll); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.life.Done():
		return c.Err()
	}
}

// passInbox returns when all earlier letters have arrived. It sends this identity a signal of no known kind, which
// comes after them, and which every client acknowledges.
func (s *sender) passInbox(ctx context.Context) error {
	self := s.cfg.Identity.Public()
	prefix, content := roster.Signal{}.Encode()
	f := frame.Brep{Flags: frame.FlagReceipt, ID: newMessageID(string(prefix), true), Sender: self}
	if err := s.sealer.SealToIdentity(&f, self, content); err != nil {
		return err
	}
	_, err := s.post(ctx, &outbox.Message{To: self, Frame: f, Made: time.Now(), Until: outbox.Read, Awaited: true, Transient: true})
	return err
}
