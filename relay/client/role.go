package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/role"
)

// IsPrimary reports whether the Client is connected as its identity's primary session, to which the relay delivers
// letters. That is never so with Config.Secondary. See also Config.Standby and Trace.Primary.
func (c *Client) IsPrimary() bool {
	current, _ := c.keeper.role.get()
	return current == rolePrimary && !c.cfg.Secondary
}

// ClaimPrimary takes the primary role from another Client with Config.Standby, which stays connected. Call it when
// a person turns to this device. Letters that the other Client has not consumed come to this one, in order.
//
// It waits for a connection, and does nothing if this Client is the primary one. The error is a [*RefusedError]
// with frame.CodeDenied if the primary session is not a standby one, or if it reads letters and this Client has
// Config.GroupsOnly. The code is frame.CodeOverloaded if the role has been claimed too often, by default more than
// 10 times in 20 s.
func (c *Client) ClaimPrimary(ctx context.Context) error {
	if c.cfg.Secondary {
		return errors.New("client: a secondary Client cannot become the primary one; set Config.Standby instead")
	}
	_, err := c.requests.Do(ctx, claimRequest())
	if errors.Is(err, ErrLegacySession) { // a legacy session is always primary
		return nil
	}
	return err
}

// reclaimTime is for how long a Client that has lost its connection takes the primary role back when it has a new one.
const reclaimTime = 2 * time.Minute

func claimRequest() []byte { return fmt.Appendf(nil, `{"t":%q}`, role.ClaimVerb) }

// A sessionRole is what the relay takes the current session for.
type sessionRole uint8

const (
	roleUnknown sessionRole = iota // there is no session
	roleSecondary
	rolePrimary
)

// A roleState holds the role of the current session. It is safe for concurrent use, but only one goroutine at a
// time may call set.
type roleState struct {
	cfg *Config

	mu      sync.Mutex
	current sessionRole
	changed chan struct{}
}

func newRoleState(cfg *Config) *roleState { return &roleState{cfg: cfg, changed: make(chan struct{})} }

// get returns the role, and a channel that is closed when it changes.
func (r *roleState) get() (sessionRole, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current, r.changed
}

// await is like get, but waits until the role is known.
func (r *roleState) await(ctx context.Context, life *lifetime) (sessionRole, <-chan struct{}, error) {
	for {
		current, changed := r.get()
		if current != roleUnknown {
			return current, changed, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return roleUnknown, nil, ctx.Err()
		case <-life.Done():
			return roleUnknown, nil, life.Reason()
		}
	}
}

func (r *roleState) set(next sessionRole) {
	r.mu.Lock()
	previous := r.current
	if next != previous {
		r.current = next
		close(r.changed)
		r.changed = make(chan struct{})
	}
	r.mu.Unlock()
	if (next == rolePrimary) != (previous == rolePrimary) && !r.cfg.Secondary {
		r.cfg.Trace.Primary(next == rolePrimary)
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

func roleOf(primary bool) sessionRole {
	if primary {
		return rolePrimary
	}
	return roleSecondary
}

// receiveRole reads the notice with which a standby session begins.
func receiveRole(ctx context.Context, conn *brepclient.Client) (sessionRole, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	f, err := conn.Receive()
	if !stop() {
		return roleUnknown, fmt.Errorf("client: waiting for the role of a standby session: %w", ctx.Err())
	}
	if err != nil {
		return roleUnknown, err
	}
	primary, ok := role.ParseNotice(f.Payload)
	if f.Type != frame.TypeResponse || !ok {
		return roleUnknown, errors.New("client: the relay granted a standby session, but did not tell its role")
	}
	return roleOf(primary), nil
}

// changeRole handles a later notice. It runs on the goroutine that reads, so it is in order with the letters.
func (s *session) changeRole(payload []byte) {
	primary, ok := role.ParseNotice(payload)
	if !ok || !s.isStandby() {
		return
	}
	s.receiver.isSecondary = !primary
	if primary {
		s.receiver.groups.driver.Login().Promoted()
	} else if !s.cfg.Pool {
		s.receiver.in.Surrender()
	}
	s.role.set(roleOf(primary))
	s.files.Reconnected() // their answers take another way from now on
}

// followRole does what the session's role calls for, until ctx is done.
func (s *session) followRole(ctx context.Context) {
	for ctx.Err() == nil {
		current, changed := s.role.get()
		during, cancel := untilClosed(ctx, changed)
		var duties sync.WaitGroup
		if current == rolePrimary && s.cfg.readsLetters() {
			duties.Go(func() { s.cards.keepPublished(during) })
		} else {
			duties.Go(func() { s.cards.keepValid(during) })
		}
		if current == rolePrimary && !s.cfg.GroupsOnly { // which must not draw the other mail to this relay
			duties.Go(func() { s.keepAttached(during) })
		}
		<-during.Done()
		cancel()
		duties.Wait()
	}
}
