package connection

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/role"
)

// reclaimTime is how long after losing its connection a client takes the primary role back at its next login.
const reclaimTime = 2 * time.Minute

// ClaimRequest returns the request with which a standby session takes the primary role.
func ClaimRequest() []byte { return fmt.Appendf(nil, `{"t":%q}`, role.ClaimVerb) }

// A Role says whether the relay delivers letters to the current session.
type Role uint8

const (
	// Unknown means that there is no session.
	Unknown Role = iota
	Secondary
	Primary
)

// A RoleState holds the role of the current session. It is safe for concurrent use, but only one goroutine at a
// time may call Set.
type RoleState struct {
	cfg *Config

	mu      sync.Mutex
	current Role
	changed chans.Event
}

func newRoleState(cfg *Config) *RoleState { return &RoleState{cfg: cfg} }

// Get returns the role, and a channel that is closed when it changes.
func (r *RoleState) Get() (Role, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current, r.changed.Next()
}

// Set changes the role, and calls Trace.Primary if the client has gained or lost the primary role.
func (r *RoleState) Set(next Role) {
	r.mu.Lock()
	previous := r.current
	if next != previous {
		r.current = next
		r.changed.Fire()
	}
	r.mu.Unlock()
	if (next == Primary) != (previous == Primary) && !r.cfg.Mode.IsSecondary() {
		r.cfg.Trace.Primary(next == Primary)
	}
}

// RoleOf returns Primary or Secondary.
func RoleOf(primary bool) Role {
	if primary {
		return Primary
	}
	return Secondary
}

// receiveRole reads the notice with which a standby session begins.
func receiveRole(ctx context.Context, conn *brepclient.Client) (Role, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	f, err := conn.Receive()
	if !stop() {
		return Unknown, fmt.Errorf("client: waiting for the role of a standby session: %w", ctx.Err())
	}
	if err != nil {
		return Unknown, err
	}
	primary, ok := role.ParseNotice(f.Payload)
	if f.Type != frame.TypeResponse || !ok {
		return Unknown, errors.New("client: the relay granted a standby session, but did not tell its role")
	}
	return RoleOf(primary), nil
}
