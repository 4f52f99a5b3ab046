// Package grouplinks carries out the decisions of package invite (spec invitations.md). A [Desk] is the side of a
// link's maker, and a [Joiner] that of a newcomer. They cache nothing of the Store, since processes may share one.
// The package also keeps the links' passes up to date (spec guests.md).
package grouplinks

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Errors that package client exports.
var (
	ErrUsedUp = errors.New("client: the invitation link is used up, or leaving the group has ended this request; " +
		"join again, or ask for a new link")
	ErrExpired = errors.New("client: the invitation link has expired; ask for a new one")
	ErrRevoked = errors.New("client: the invitation link has ended, because a member was removed, " +
		"its maker was dismissed as an admin, the group has moved, or it was revoked; ask for a new one")
	ErrDeclined = errors.New("client: the request to join was declined")
	ErrFull     = errors.New("client: the group is full; an admin must remove a member first")
	ErrRelay    = errors.New("client: the invitation link is for another relay; connect to the one that it names")
	ErrCanceled = errors.New("client: the request to join was canceled")
)

// ErrName is the error for an invalid name of a group or a newcomer.
var ErrName = fmt.Errorf("client: a name must be valid UTF-8 of at most %d bytes", invite.MaxText)

// ErrNotPrimary is an error of Config.PassInbox.
var ErrNotPrimary = errors.New("client: another session reads the identity's letters")

var refusals = map[invite.Verdict]error{
	invite.UsedUp: ErrUsedUp, invite.Expired: ErrExpired, invite.Revoked: ErrRevoked,
	invite.Declined: ErrDeclined, invite.Full: ErrFull,
}

// A Config has what Links needs of its client. It must not be changed.
type Config struct {
	*groupdriver.Config
	Driver      *groupdriver.Driver
	Invitations *store.Invitations
	Window      int // how many letters the relay delivers without an acknowledgement

	// PassInbox returns when the letters that wait at the relay have arrived. It fails with ErrNotPrimary if the
	// letters go to another session. PassInbox is nil for a client that never has the inbox to itself.
	PassInbox func(context.Context) error

	// Requested is called when a key has been added, or has begun to wait for approval.
	Requested func(r Request, admitted bool)
}

// compare returns a group's state after comparing it with the relay's. That is nil if the group is unknown.
func (c *Config) compare(ctx context.Context, n groupdriver.Name) (s *groups.State, err error) {
	err = c.Connections.Retry(ctx, func(*exchange.Conn) error {
		return c.Driver.Call(ctx, n, groups.Call{Op: groups.Compare})
	})
	s = c.Driver.Table.Get(n).State
	if s.HasEnded() || !s.IsHosted() && (err == groups.ErrNotHosted || errors.Is(err, groups.ErrUnsupported)) {
		return s, nil
	}
	return s, err
}

// compareHere is compare, but fails if the group has moved, since nobody can be added at this relay then.
func (c *Config) compareHere(ctx context.Context, n groupdriver.Name) (*groups.State, error) {
	s, err := c.compare(ctx, n)
	if err == nil {
		err = c.Driver.Table.Get(n).Moved
	}
	return s, err
}

// Links has both sides of a client's invitation links. It implements groupdriver.Links.
type Links struct {
	*Desk
	*Joiner
}

// New reads the stored requests. Start must be called after the driver has been started.
func New(ctx context.Context, cfg *Config) (Links, error) {
	requests, err := cfg.Invitations.Joins(ctx)
	if err != nil {
		return Links{}, err
	}
	joiner := &Joiner{cfg: cfg, stored: cfg.Invitations, turn: groupdriver.NewLock()}
	joiner.hasAny.Store(len(requests) > 0)
	joiner.notify()
	book := newBook(cfg)
	desk := &Desk{
		cfg: cfg, driver: cfg.Driver, book: book, joins: joiner,
		passes:  &passKeeper{cfg: cfg, book: book, turn: groupdriver.NewLock()},
		letters: make(chan *deskLetter, maxLetters), turn: groupdriver.NewLock(),
		unsettled: unsettled{trails: make(map[applicant]*trail)},
	}
	return Links{desk, joiner}, nil
}

// Start starts the goroutines, as tasks of the driver.
func (l Links) Start() {
	cfg := l.Desk.cfg
	cfg.Driver.Tasks.Start(l.Desk.run)
	cfg.Driver.Tasks.Start(l.Desk.keepRelayCurrent)
	if !cfg.Secondary {
		cfg.Driver.Tasks.Start(l.Joiner.run)
	}
}

// ID returns the text that identifies a link among those of its maker.
func ID(l *invite.Link) string {
	id := l.Secret.ID()
	return hex.EncodeToString(id[:])
}

// NameOf returns the group to which a link invites.
func NameOf(l *invite.Link) groupdriver.Name { return groupdriver.Name{Owner: l.Owner, ID: l.Group} }
