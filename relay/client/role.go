package client

import (
	"context"
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
)

// IsPrimary reports whether the Client is connected as its identity's primary session, to which the relay delivers
// letters. That is never so with Config.Secondary. See also Config.Standby and Trace.Primary.
func (c *Client) IsPrimary() bool {
	current, _ := c.keeper.Role.Get()
	return current == connection.Primary && !c.mode.IsSecondary()
}

// ClaimPrimary takes the primary role from another Client with Config.Standby, which stays connected. Call it when
// a person turns to this device. Letters that the other Client has not consumed come to this one, in order.
//
// It waits for a connection, and does nothing if this Client is the primary one. The error is a [*RefusedError]
// with frame.CodeDenied if the primary session is not a standby one, or if it reads letters and this Client has
// Config.GroupsOnly. The code is frame.CodeOverloaded if the role has been claimed too often, by default more than
// 10 times in 20 s.
func (c *Client) ClaimPrimary(ctx context.Context) error {
	if c.mode.IsSecondary() {
		return errors.New("client: a secondary Client cannot become the primary one; set Config.Standby instead")
	}
	_, err := c.requests.Do(ctx, connection.ClaimRequest())
	if errors.Is(err, ErrLegacySession) { // a legacy session is always primary
		return nil
	}
	return err
}

// awaitRole waits for a session, and returns its role and a channel that is closed when the role changes.
func (c *Client) awaitRole(ctx context.Context) (connection.Role, <-chan struct{}, error) {
	for {
		current, changed := c.keeper.Role.Get()
		if current != connection.Unknown {
			return current, changed, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return connection.Unknown, nil, ctx.Err()
		case <-c.life.Done():
			return connection.Unknown, nil, c.Err()
		}
	}
}

// changeRole handles a notice that the role has changed since the login. It runs on the goroutine that reads, so it is in
// order with the letters.
func (s *session) changeRole(payload []byte) {
	primary, ok := role.ParseNotice(payload)
	if !ok || !s.conn.IsStandby() {
		return
	}
	s.receiver.isSecondary = !primary
	if primary {
		s.receiver.groups.driver.Login().Promoted()
	} else if !s.mode.IsWorker() {
		s.receiver.in.Surrender()
	}
	s.keeper.Role.Set(connection.RoleOf(primary))
	s.files.Reconnected() // The answers to file transfers take another way from now on.
}

// followRole does what the session's role calls for, until ctx is done.
func (s *session) followRole(ctx context.Context) {
	for ctx.Err() == nil {
		current, changed := s.keeper.Role.Get()
		during, cancel := untilClosed(ctx, changed)
		var duties sync.WaitGroup
		if current == connection.Primary && s.mode.ReadsLetters() {
			duties.Go(func() { s.cards.KeepPublished(during) })
		} else {
			duties.Go(func() { s.cards.KeepValid(during) })
		}
		// A client that handles only groups must not draw the identity's other mail to this relay.
		if current == connection.Primary && !s.mode.GroupsOnly {
			duties.Go(func() { s.conn.KeepAttached(during) })
		}
		<-during.Done()
		cancel()
		duties.Wait()
	}
}

// untilClosed returns a context that is also done when c is closed.
func untilClosed(ctx context.Context, c <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-c:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
