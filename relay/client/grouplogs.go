package client

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// invitationWait is how long opening a log waits for a group that is unknown.
const invitationWait = 10 * time.Second

// logAccess implements extension.Rosters.
type logAccess struct {
	table  *groupTable
	mail   *groupMailer
	relay  *rosterSync
	editor *groupEditor
}

func (l *logAccess) IsHosted(owner crypto.PublicKey, id crypto.GroupID) bool {
	return l.table.state(groupName{owner, id}).isHosted()
}

func (l *logAccess) Host(ctx context.Context, link *exchange.Link, owner crypto.PublicKey, id crypto.GroupID) error {
	n := groupName{owner, id}
	opening := &l.table.session(n).opening
	opening.Add(1)
	defer opening.Add(-1)
	patience := time.After(invitationWait)
	for asked := false; ; asked = true {
		s, changed := l.table.get(n)
		_, err := l.View(ctx, link, owner, id, nil)
		switch {
		case err != errNotHosted:
			return err
		case l.table.owns(n):
			if err := l.editor.host(ctx, n); err != nil {
				return err
			}
			_, err = l.View(ctx, link, owner, id, nil)
			return err
		case !asked:
			if err := l.mail.signal(ctx, owner, n, roster.Host, s.epoch()); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-patience:
			if l.table.state(n) == nil {
				return errNotHosted
			}
		case <-link.Context.Done():
			return exchange.ErrDisconnected
		case <-ctx.Done():
			if l.table.state(n) == nil {
				return fmt.Errorf("client: waiting to be added to the group; check its owner and ID: %w", ctx.Err())
			}
			return fmt.Errorf("client: waiting for the group's owner to give the relay the roster: %w", ctx.Err())
		}
	}
}

func (l *logAccess) View(ctx context.Context, link *exchange.Link, owner crypto.PublicKey, id crypto.GroupID, seen *[16]byte) (*extension.View, error) {
	n := groupName{owner, id}
	session := l.table.session(n)
	current := func() *extension.View {
		s := l.table.state(n)
		if v, err := viewOf(s); err == nil && session.hasCompared(link, nil) &&
			(seen == nil || *seen == s.Roster.ID || session.hasCompared(link, seen)) {
			return v
		}
		return nil
	}
	if v := current(); v != nil {
		return v, nil
	}
	unlock, err := session.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if v := current(); v != nil { // another goroutine has compared meanwhile
		return v, nil
	}
	for {
		before := l.table.state(n)
		if err := l.relay.compare(ctx, link, n); err != nil {
			return nil, err
		}
		session.noteCompared(link, seen)
		s := l.table.state(n)
		if v, err := viewOf(s); err == nil || s == before { // or else a letter may have overtaken the comparison
			return v, err
		}
	}
}

func viewOf(s *groupState) (*extension.View, error) {
	switch {
	case s.err() != nil:
		return nil, s.err()
	case !s.isHosted() || len(s.Roster.KeyBlock) == 0:
		return nil, errNotHosted
	case s.Roster.Epoch < s.keyEpoch(): // a removed member may have its key
		return nil, errRosterBehind
	case s.LogKeys[s.Roster.Epoch] == roster.LogKey{}:
		return nil, ErrNoGroupKey
	}
	return &extension.View{Roster: s.Roster, Keys: s.LogKeys}, nil
}
