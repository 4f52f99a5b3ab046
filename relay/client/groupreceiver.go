package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

var errSignalUnkept = errors.New("client: received a signal about a group that is ephemeral")

// A groupReceiver handles the keys, rosters and signals that others send.
type groupReceiver struct {
	life      context.Context
	secondary bool
	count     *counters
	links     *exchange.Table
	table     *groupTable
	jobs      *groupJobs
	mail      *groupMailer
	relay     *rosterSync
	editor    *groupEditor
}

// receive handles a letter about a group, and reports whether it was one. Duplicates do no harm.
func (g *groupReceiver) receive(a *arrival) bool {
	l := a.letter
	if l.Type == crypto.GroupKeys || l.Type == roster.ContentType {
		g.settle(a, g.acceptKey(l))
		return true
	}
	signal, ok := roster.ParseSignal(l.ID, crypto.Content{Type: l.Type, Data: l.Data})
	switch {
	case !ok:
	case g.secondary:
		a.skip()
	case signal.Kind == roster.Removed: // in order with the keys
		g.settle(a, g.acceptRemoval(l.From, signal))
	case !a.kept: // outside the relay's window, so these could fill the queue
		g.count.drop(l.From, errSignalUnkept)
	case !g.jobs.post(func() { g.settle(a, g.handleSignal(g.life, l.From, signal)) }):
		a.skip()
	}
	return ok
}

// settle acknowledges a letter, unless it has failed for a reason that may pass. The relay then delivers
// it again after the next login.
func (g *groupReceiver) settle(a *arrival, err error) {
	if err == nil {
		a.acknowledge()
		return
	}
	if g.life.Err() == nil {
		g.count.drop(a.letter.From, err)
	}
	final := []error{errGroupKey, errGroupUnasked, errGroupTooLarge, errOtherRelay, ErrNotOwner, ErrNoGroupKey, exchange.ErrUnsupported}
	if slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) }) {
		ackUnread(a.session, &a.frame)
	} else {
		a.skip()
	}
}

// acceptKey stores the key, and the roster if there is one, from a letter of a group's owner.
func (g *groupReceiver) acceptKey(l *Letter) error {
	key, r, err := roster.ParseContent(l.Data)
	switch {
	case err != nil, l.Protection != ProtectionSealed, (r != nil) != (l.Type == roster.ContentType), key.Epoch() == 0:
		return errGroupKey
	case l.From == g.table.self: // we create the keys of our own groups
		return errGroupKey
	case r != nil && (r.Admins.Owner != l.From || !r.Has(g.table.self) || r.CheckEpoch(time.Now()) != nil):
		return errGroupKey
	}
	n, marked := groupName{l.From, key.ID()}, r == nil && strings.HasPrefix(string(l.ID[:]), roster.Marker)
	ctx, cancel := context.WithTimeout(g.life, store.Timeout)
	defer cancel()
	err = g.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		before := s
		switch {
		case s.hasEnded() && (key.Epoch() <= s.Ended || r != nil && !hasJoinedAfter(r, g.table.self, s.Ended)):
			return nil, nil // the owner had not heard of the end
		case (s == nil || s.hasEnded()) && !g.table.consents(n):
			return nil, errGroupUnasked
		case s == nil || s.hasEnded():
			s = s.rejoined()
		case key.Epoch() > s.keyEpoch() || key.Equal(s.latest()):
		case s.isHosted(): // the relay's roster has overtaken the letter
			return nil, nil
		default:
			return nil, errGroupKey
		}
		switch {
		case r != nil && s.accepts(r) && (s.Roster == nil || s.Roster.ID != r.ID):
			s = s.withRoster(r)
		case r == nil && !marked && s.Roster != nil && !s.isHosted():
			s = s.withMembers(nil).withRoster(nil)
		}
		if s == before && key.Epoch() == s.keyEpoch() {
			return nil, nil
		}
		return s.with(key), nil
	})
	s := g.table.state(n)
	if err != nil || s.hasEnded() {
		return err
	}
	if marked {
		g.mail.askLater(n)
	}
	if _, err := viewOf(s); err != nil && s.isHosted() {
		g.relay.refreshLater(n) // for the key block
	}
	return nil
}

func hasJoinedAfter(r *roster.Roster, k crypto.PublicKey, epoch uint32) bool {
	member, _ := r.Member(k)
	return member.Since > epoch
}

// acceptRemoval forgets a group's keys.
func (g *groupReceiver) acceptRemoval(from crypto.PublicKey, signal roster.Signal) error {
	n, ok := g.table.find(signal.Group)
	if !ok || g.table.owns(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(g.life, store.Timeout)
	defer cancel()
	return g.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		mayRemove := from == n.owner || s.isAdmin(n, from) && !s.isAdmin(n, g.table.self)
		if !mayRemove || s.hasEnded() || signal.Epoch <= s.epoch() {
			return nil, nil
		}
		return s.ended(), nil
	})
}

// handleSignal acts on any signal but Removed. One that its sender may not send is ignored.
func (g *groupReceiver) handleSignal(ctx context.Context, from crypto.PublicKey, signal roster.Signal) error {
	if err := g.catchUp(ctx, from, signal); err != nil || signal.Kind == roster.Changed {
		return err
	}
	n, ok := g.table.find(signal.Group)
	s := g.table.state(n)
	if !ok || !s.isAdmin(n, g.table.self) || !slices.Contains(s.Members, from) {
		return nil
	}
	var err error
	switch {
	case signal.Kind == roster.Leave:
		return g.editor.removeLeaver(ctx, n, from, signal.Epoch)
	case signal.Kind == roster.Host && g.table.owns(n):
		if err = g.editor.host(ctx, n); !s.isHosted() {
			return err // all members have been told
		}
	case signal.Kind == roster.Ask && g.table.owns(n):
		err = g.table.update(ctx, n, func(s *groupState) (*groupState, error) {
			if slices.Contains(s.Asked, from) {
				return nil, nil
			}
			next := *s
			next.Asked = append(slices.Clip(s.Asked), from)
			return &next, nil
		})
	default:
		return nil
	}
	if err == nil {
		g.jobs.report(g.mail.tell(ctx, n, g.table.state(n), []crypto.PublicKey{from}))
	}
	return err
}

// catchUp fetches the roster that a signal is about, if the Client may lack it.
func (g *groupReceiver) catchUp(ctx context.Context, from crypto.PublicKey, signal roster.Signal) error {
	n, known := g.table.find(signal.Group)
	s := g.table.state(n)
	known = known && !s.hasEnded()
	if known && signal.Kind != roster.Changed && (!s.isHosted() || slices.Contains(s.Members, from)) {
		return nil
	}
	return g.links.Retry(ctx, func(link *exchange.Link) error {
		if !link.Supported {
			return nil
		}
		if known {
			if err := g.relay.refresh(ctx, link, n); err != errNotHosted && err != ErrRemoved {
				return err
			}
			return nil
		}
		// It is an invitation, or about a group that the Client owned before it lost its Store.
		r, err := fetchRoster(ctx, link, g.table.self, signal.Group, nil)
		if r == nil || r.Admins.Owner != g.table.self && (signal.Kind != roster.Changed || !r.IsAdmin(from)) {
			return err
		}
		if err := g.relay.adopt(ctx, r, false); err != ErrRemoved {
			return err
		}
		return nil
	})
}
