package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/grouplinks"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

const (
	syncPoll  = 10 * time.Millisecond
	syncRetry = 500 * time.Millisecond // syncRetry is the pause after the inbox was found full.
	syncFlush = 2 * time.Second        // syncFlush is how long letters may take to reach the relay.

	closeRecord = time.Second // closeRecord is how long Close waits for the identity's record of its groups.
)

// SyncGroups waits until the Client has handled the letters about groups that wait at the relay, such as
// requests to join, and has no work on its groups in progress. It then waits up to 2 s for the relay to have
// the resulting letters. A program that runs briefly calls it before Close.
//
// A Client that is not the primary one, or loses that role meanwhile, does not wait for letters.
func (c *Client) SyncGroups(ctx context.Context) error {
	if err := c.syncLetters(ctx); err != nil {
		return err
	}
	if err := c.pollUntil(ctx, c.groupsAreIdle); err != nil {
		return err
	}
	c.groups.driver.Accepted.Settle(ctx)
	c.groups.driver.Report(c.groups.links.SyncPasses(ctx))
	for range syncFlush / syncPoll {
		if !slices.ContainsFunc(c.Pending(), func(p Pending) bool { return p.Status == Queued }) {
			break
		} else if err := c.pause(ctx, syncPoll); err != nil {
			return err
		}
	}
	return nil
}

// SyncInbox waits until every message that was waiting in the relay's inbox has arrived, and the Client has processed
// the files, notices and letters about groups among them. Stats().Letters then includes the remaining letters, which
// are for the application. The application must keep consuming letters during the call, because the relay sends only
// a limited number at once. In a mesh, mail may still be on its way from other relays when SyncInbox returns.
//
// SyncInbox works by sending a message to the Client's own identity. It is therefore meant for the primary Client,
// and fails if the relay refuses the message.
func (c *Client) SyncInbox(ctx context.Context) error {
	receipt, err := c.sender.passInbox(ctx)
	if err != nil {
		return err
	}
	if receipt.Status != Read {
		return errInboxNotPassed
	}
	// A program that ends now would otherwise never run for long enough to erase old keys.
	c.keys.Tend(ctx)
	c.former.Prune(ctx)
	return c.pollUntil(ctx, func() bool { return c.files.IsIdle(ctx) && c.passNotices(ctx) && c.groupsAreIdle() })
}

var errInboxNotPassed = errors.New("client: the relay has not delivered the whole inbox yet; try again")

// passNotices waits until the notices that have arrived so far are handled, and reports whether it succeeded. A
// notice may go through the worker's queue twice.
func (c *Client) passNotices(ctx context.Context) bool {
	for range 2 {
		passed := make(chan struct{})
		if !c.receiver.notices.post(func(context.Context) { close(passed) }) {
			return false
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return false
		case <-c.life.Done():
			return false
		}
	}
	return true
}

func (c *Client) groupsAreIdle() bool { return c.groups.links.IsIdle() && c.groups.driver.IsIdle() }

func (c *Client) pollUntil(ctx context.Context, isDone func() bool) error {
	for pause := syncPoll / 64; !isDone(); pause = min(2*pause, syncPoll) {
		if err := c.pause(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

// recordGroups is called by Close. The identity's record of its groups is written in the background, and without it,
// the next device would take a group that was just joined for an invitation.
func (c *Client) recordGroups() {
	ctx, cancel := context.WithTimeout(c.life, closeRecord)
	defer cancel()
	c.groups.driver.Accepted.Settle(ctx)
}

// syncLetters returns when the waiting letters have arrived, or go to another session.
func (c *Client) syncLetters(ctx context.Context) error {
	switch {
	case c.mode.IsSecondary():
		return nil
	case !c.mode.StandsBy():
		return c.awaitLetters(ctx)
	}
	for {
		current, changed, err := c.awaitRole(ctx)
		if err != nil || current != connection.Primary {
			return err
		}
		during, cancel := untilClosed(ctx, changed)
		err = c.awaitLetters(during)
		interrupted := err != nil && during.Err() != nil && ctx.Err() == nil
		cancel()
		if !interrupted {
			return err
		}
	}
}

// passInboxAsPrimary implements grouplinks.Config.PassInbox.
func (c *Client) passInboxAsPrimary(ctx context.Context) error {
	err := c.syncLetters(ctx)
	if err != nil || !c.mode.StandsBy() {
		return err
	}
	if current, _ := c.keeper.Role.Get(); current != connection.Primary {
		return grouplinks.ErrNotPrimary
	}
	return nil
}

// awaitLetters is passInbox, repeated while the inbox is full.
func (c *Client) awaitLetters(ctx context.Context) error {
	for {
		_, err := c.sender.passInbox(ctx)
		switch {
		case err == nil || isRefused(err, frame.CodeDenied): // A policy may forbid the signal.
			return nil
		case !errors.Is(err, ErrQuota):
			return err
		}
		if err := c.pause(ctx, syncRetry); err != nil {
			return err
		}
	}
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
func (s *sender) passInbox(ctx context.Context) (Receipt, error) {
	self := s.cfg.Identity.Public()
	prefix, content := roster.Signal{}.Encode()
	f := frame.Brep{Flags: frame.FlagReceipt, ID: newMessageID(string(prefix), true), Sender: self}
	if err := s.sealer.SealToIdentity(&f, self, content); err != nil {
		return Receipt{}, err
	}
	return s.post(ctx, &outbox.Message{To: self, Frame: f, Made: time.Now(), Until: outbox.Read, Awaited: true, Transient: true})
}
