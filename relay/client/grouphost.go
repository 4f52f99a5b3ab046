package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const (
	maxRosterAttempts = 32               // of a change that others keep overtaking
	invitationWait    = 10 * time.Second // for a group that is unknown when its log is opened
)

var (
	errNotHosted    error = noKeyError("client: the relay has no roster of this group that lists the Client; the owner or an admin must add it, or connect to restore the roster")
	errRosterBehind       = errors.New("client: the relay's roster of this group is outdated; the owner or an admin must connect to repair it")
	errOtherRelay         = errors.New("client: the group's roster and logs are at another relay; connect to that one")
	errRelayRoster        = errors.New("client: the relay sent an invalid roster")
)

// Host implements extension.Rosters.
func (m *groupManager) Host(ctx context.Context, link *exchange.Link, owner crypto.PublicKey, id crypto.GroupID) error {
	n := groupName{owner, id}
	opening := &m.session(n).opening
	opening.Add(1)
	defer opening.Add(-1)
	patience := time.After(invitationWait)
	for asked := false; ; asked = true {
		s, changed := m.table.get(n)
		_, err := m.View(ctx, link, owner, id, nil)
		switch {
		case err != errNotHosted:
			return err
		case m.owns(n):
			if err := m.host(ctx, n); err != nil {
				return err
			}
			_, err = m.View(ctx, link, owner, id, nil)
			return err
		case !asked:
			if err := m.signal(ctx, owner, n, roster.Host, s.epoch()); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-patience:
			if m.table.state(n) == nil {
				return errNotHosted
			}
		case <-link.Context.Done():
			return exchange.ErrDisconnected
		case <-ctx.Done():
			return fmt.Errorf("client: waiting for the group's owner to give the relay the roster: %w", ctx.Err())
		}
	}
}

// host gives the relay the roster of a group that the Client owns, unless it is hosted.
func (m *groupManager) host(ctx context.Context, n groupName) error {
	undelivered, err := m.apply(ctx, n, &groupChange{host: true, needed: func(s *groupState) bool { return !s.isHosted() }})
	m.report(undelivered)
	return err
}

// View implements extension.Rosters.
func (m *groupManager) View(ctx context.Context, link *exchange.Link, owner crypto.PublicKey, id crypto.GroupID, seen *[16]byte) (*extension.View, error) {
	n := groupName{owner, id}
	session := m.session(n)
	current := func() *extension.View {
		s := m.table.state(n)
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
		before := m.table.state(n)
		if err := m.compare(ctx, link, n); err != nil {
			return nil, err
		}
		session.noteCompared(link, seen)
		s := m.table.state(n)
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

// refresh is compare for a caller that does not hold the group's lock.
func (m *groupManager) refresh(ctx context.Context, link *exchange.Link, n groupName) error {
	unlock, err := m.session(n).lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return m.compare(ctx, link, n)
}

// compare adopts the relay's roster or repairs it (spec groups.md, "Changing a hosted roster"). The
// caller holds the group's lock.
func (m *groupManager) compare(ctx context.Context, link *exchange.Link, n groupName) error {
	if err := m.reconcile(ctx, link, n); err != nil {
		return err
	}
	if s := m.table.state(n); s.isAdmin(n, m.self()) && s.isHosted() && s.Roster.Epoch < s.keyEpoch() {
		_, err := m.submitChange(ctx, link, n, s, &groupChange{rekey: true, remove: m.session(n).removed}, false)
		if isRefused(err, frame.CodeExpired) { // the key is that of a later roster
			return m.reconcile(ctx, link, n)
		} else if err != nil {
			return err
		}
		m.tellLater(n, s)
	}
	return nil
}

// reconcile returns nil when the Client and the relay have the same roster.
func (m *groupManager) reconcile(ctx context.Context, link *exchange.Link, n groupName) error {
	for attempt := 0; ; attempt++ {
		s := m.table.state(n)
		var ours *roster.Roster // if the Client can present it
		if s.isHosted() && s.Roster.Relay != link.Relay {
			return errOtherRelay
		} else if s.isHosted() && len(s.Roster.KeyBlock) > 0 {
			ours = s.Roster
		}
		theirs, err := m.fetch(ctx, link, n.address(), ours)
		if err != nil {
			return err
		}
		if theirs != nil && s.accepts(theirs) {
			if theirs != ours {
				err = m.adopt(ctx, theirs, true)
			}
			if err == nil {
				m.session(n).noteCompared(link, nil)
			}
			return err
		}
		switch {
		case m.table.state(n).hasEnded():
			return ErrRemoved
		case !s.isHosted():
			m.session(n).noteCompared(link, nil)
			return errNotHosted
		case attempt == 0 && ours != nil:
			err = submitRoster(ctx, link, ours, true)
		case attempt <= 1 && s.isAdmin(n, m.self()):
			if _, err = m.submitChange(ctx, link, n, s, new(groupChange), true); err == nil {
				m.tellLater(n, s)
			}
		case theirs != nil:
			return errRosterBehind
		case ours != nil:
			return ErrRemoved
		default:
			return errNotHosted
		}
		if err != nil && !isRefused(err, frame.CodeExpired) && !isRefused(err, frame.CodeNotInRoom) {
			return err
		}
	}
}

// fetch returns the relay's roster, or nil if it has none that lists the Client. If it is the same as
// ours, which may be nil, the result is ours.
func (m *groupManager) fetch(ctx context.Context, link *exchange.Link, group logs.Group, ours *roster.Roster) (*roster.Roster, error) {
	read := logs.Read{Log: group.Roster()}
	if ours != nil {
		read.After.ID = ours.ID
	}
	reply, err := callRelay(ctx, link, frame.TypeRead, read.Append(nil))
	switch {
	case isRefused(err, frame.CodeNotInRoom):
		return nil, nil
	case err != nil:
		return nil, err
	case len(reply.Entries) == 0:
		return ours, nil
	}
	f, err := frame.DecodeBrep(reply.Entries[0].Frame)
	if err != nil || f.Type != frame.TypeRoster || len(f.Payload) == 0 {
		return nil, errRelayRoster
	}
	r, err := roster.Parse(f.Payload[1:])
	if err == nil {
		err = r.CheckEpoch(time.Now())
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errRelayRoster, err)
	case r.Address() != group || r.Relay != link.Relay || len(r.KeyBlock) == 0 || !r.Has(m.self()):
		return nil, errRelayRoster
	}
	return r, nil
}

func submitRoster(ctx context.Context, link *exchange.Link, r *roster.Roster, repair bool) error {
	payload := slices.Concat([]byte{0}, r.Encoded, r.KeyBlock)
	if repair {
		payload[0] = 1
	}
	_, err := callRelay(ctx, link, frame.TypeRoster, payload)
	return err
}

// callRelay sends a frame and waits for the reply. A refusal is a *RefusedError.
func callRelay(ctx context.Context, link *exchange.Link, t frame.Type, payload []byte) (*logs.Reply, error) {
	reply, err := link.Call(ctx, &frame.Brep{Type: t, ID: randomID(), Payload: payload})
	if err == nil && reply.Code != 0 {
		return nil, &RefusedError{reply.Code, reply.Reason}
	}
	return reply, err
}

// adopt stores a roster from the relay, and the key in it. Unless the application has asked for the
// group, joining it needs consent. The caller holds the group's lock.
func (m *groupManager) adopt(ctx context.Context, r *roster.Roster, asked bool) error {
	n, key := groupName{r.Admins.Owner, r.Admins.Group}, m.openFrame(r)
	var before *groupState
	err := m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		if s == nil || s.hasEnded() {
			if s != nil && !hasJoinedAfter(r, m.self(), s.Ended) {
				return nil, ErrRemoved
			}
			if !asked && !m.owns(n) && !m.consents(n) {
				return nil, errGroupUnasked
			}
			s = s.rejoined()
		} else if !s.accepts(r) {
			return nil, nil
		}
		before, s = s, s.withRoster(r)
		if key == nil {
			key = s.latest()
		}
		if key == nil {
			return s, nil
		}
		return s.with(key), nil
	})
	if err != nil || before == nil {
		return err
	}
	m.session(n).removed = nil
	if before.Roster != nil && r.Epoch < before.keyEpoch() {
		for _, member := range r.Members {
			if !before.Roster.Has(member.Key) && (m.owns(n) || !r.IsAdmin(member.Key)) {
				m.session(n).removed = append(m.session(n).removed, member.Key)
			}
		}
		return nil // compare starts a new epoch, and tells the members of that
	}
	// A known group whose new roster the Client has signed means that it was interrupted before it could tell.
	if signed := r.Signer == m.self(); m.owns(n) && !signed || signed && before.Roster != nil && before.Roster.ID != r.ID {
		m.tellLater(n, before)
	}
	return nil
}

// openFrame returns the group key that a roster's key block has for the Client, or nil.
func (m *groupManager) openFrame(r *roster.Roster) *crypto.GroupKey {
	block, err := roster.ParseKeyBlock(r.KeyBlock)
	if err != nil {
		return nil
	}
	f, err := frame.DecodeBrep(block.Frames[m.self()])
	if err != nil {
		return nil
	}
	content, _, err := m.keys.Open(&f)
	if err != nil || content.Type != roster.ContentType {
		return nil
	}
	if key, _, err := roster.ParseContent(content.Data); err == nil && key.ID() == r.Admins.Group && openLogKeys(r, key) != nil {
		return key
	}
	return nil
}

// commitAt is commit for a roster that is or becomes hosted.
func (m *groupManager) commitAt(ctx context.Context, link *exchange.Link, n groupName, c *groupChange) (before *groupState, unsealed, err error) {
	for range maxRosterAttempts {
		if err := m.compare(ctx, link, n); err != nil && err != errNotHosted {
			return nil, nil, err
		}
		before = m.table.state(n)
		if unsealed, err = m.submitChange(ctx, link, n, before, c, false); !isRefused(err, frame.CodeExpired) {
			break
		}
	}
	return before, unsealed, err
}

// submitChange submits the successor of the roster in s, and stores it when the relay has accepted it.
func (m *groupManager) submitChange(ctx context.Context, link *exchange.Link, n groupName, s *groupState, c *groupChange, repair bool) (unsealed, err error) {
	d, err := m.draft(n, s, c)
	if err != nil {
		return nil, err
	} else if len(d.members) > roster.MaxMembers {
		return nil, errGroupTooLarge
	}
	d.roster.Relay = link.Relay
	d.roster.KeyBlock, unsealed = m.sealKeyBlock(ctx, n, s, d, c.recipients(n, s))
	r, err := roster.Sign(m.cfg.Identity, d.roster)
	if err == nil {
		err = submitRoster(ctx, link, r, repair)
	}
	if err == nil {
		err = m.keep(ctx, n, d, r)
	}
	if err != nil {
		m.session(n).noteCompared(nil, nil) // the relay may have the roster all the same
		return nil, err
	}
	if m.owns(n) {
		return nil, nil // its key letters fail for the same members
	}
	return unsealed, nil
}

// sealKeyBlock returns the key block of a draft, and errors for the members that have no frame in it. It
// reuses the frames of s, except for the members in again, whose cards it looks up anew.
func (m *groupManager) sealKeyBlock(ctx context.Context, n groupName, s *groupState, d *groupDraft, again []crypto.PublicKey) ([]byte, error) {
	block, renew := roster.NewKeyBlock(n.address(), d.key, s.LogKeys), setOf(again)
	var reusable map[crypto.PublicKey][]byte
	if openLogKeys(s.Roster, d.key) != nil {
		old, _ := roster.ParseKeyBlock(s.Roster.KeyBlock)
		reusable = old.Frames
	}
	var mu sync.Mutex
	unsealed := forEachMember(append(slices.Clone(d.members), n.owner), func(to crypto.PublicKey) error {
		encoded := reusable[to]
		if renew[to] {
			m.sender.sealer.Contacts.Expire(ctx, to)
		}
		var err error
		if renew[to] || reusable == nil {
			f := frame.Brep{ID: wire.MarkSealed(randomID()), Sender: m.self()}
			if _, err = m.sender.sealer.Protect(ctx, &f, to, roster.Content(d.key, nil)); err == nil && f.Type == frame.TypeSealed {
				encoded = f.Append(nil)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if encoded != nil {
			block.Frames[to] = encoded
		}
		return cardError(to, err, m.sender.skew)
	})
	return block.Encode(), unsealed
}
