package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// A groupResult is the JSON form of a group.
type groupResult struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	Group  string `json:"group"`
	Relay  string `json:"relay"`
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

func (o *Options) printGroup(r *record, status, reason string) error {
	line := r.Name
	if r.Title != r.Name && r.Title != "" {
		line += " (" + console.Quote(r.Title) + ")"
	}
	if line += ": " + status; reason != "" {
		line += ": " + reason
	}
	return o.print(groupResult{r.Name, r.Title, r.Group, r.Relay, status, reason}, "%s", line)
}

// Create makes a group with a name that no other group of the user has. If isReadOnly is set, only its admins write.
func Create(ctx context.Context, o *Options, name string, isReadOnly bool) error {
	return o.run(ctx, func(ctx context.Context, s *session) (err error) {
		if err := s.recordNewGroups(ctx); err != nil {
			return err
		} else if r, _ := s.shelf.find(name); r != nil {
			return fmt.Errorf("you have a group %s already; choose another name, or give that one up with sotto group leave",
				console.Quote(r.Name))
		}
		newGroup := s.client.NewGroup
		if isReadOnly {
			newGroup = s.client.NewReadOnlyGroup
		}
		if s.group, err = newGroup(ctx); err != nil {
			return err
		}
		s.record = &record{Title: name, As: s.As}
		err = s.openChat(ctx)
		if err == nil {
			err = s.chat.Introduce(ctx)
		}
		if err == nil {
			s.record, err = s.shelf.add(s.account, s.group.Owner(), s.group.ID(), naming{title: s.chat.Title(), as: s.As})
		}
		if err != nil {
			brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			_ = s.group.Leave(brief) // or it would appear without a name
			return err
		}
		if err := s.shareName(ctx); err != nil {
			return err
		}
		if !s.account.Status().Durable {
			s.Console.Warnf("the relay keeps its data in memory, so it forgets the group and its messages when it restarts")
		}
		return s.printGroup(s.record, "created", "")
	})
}

// Rename gives a group another title. Nobody's name for it changes.
func Rename(ctx context.Context, o *Options, title string) error {
	return o.runInChat(ctx, func(ctx context.Context, s *session) error {
		err := s.chat.Rename(ctx, title)
		if errors.Is(err, client.ErrNotOwner) {
			return fmt.Errorf("only the group's owner can rename it; sotto group members %s shows who that is", s.name())
		}
		if err != nil {
			return err
		}
		s.rememberTitle()
		return s.printGroup(s.record, "renamed", "")
	})
}

// List prints the user's groups and requests to join. It visits each of their relays, and the user's own if that
// was chosen or there is no other. hasCredentials says that the command line has some, which only one relay may see.
func List(ctx context.Context, o *Options, hasOwnRelay, hasCredentials bool) error {
	first, err := o.newSession()
	if err != nil {
		return err
	}
	known, problem := first.shelf.all()
	if hasOwnRelay || len(known) == 0 {
		known = slices.Insert(known, 0, new(record))
	}
	var sessions []*session
	seen := make(map[string]bool)
	for _, r := range known {
		s := &session{Options: o, shelf: first.shelf, relay: r.Relay, relayKey: r.RelayKey, isListing: true, mayLackState: true}
		a, err := s.Account(s.relay, s.relayKey)
		if err == nil {
			err = o.checkFormerMove(r, a)
		}
		if err == nil && !seen[a.Address] {
			sessions, seen[a.Address] = append(sessions, s), true
		}
		problem = cmp.Or(problem, err)
	}
	if hasCredentials && len(sessions) > 1 {
		return errors.New("you use several relays; add --relay with the one that --token or --header is for")
	}
	for _, s := range sessions {
		problem = cmp.Or(problem, s.run(ctx, listHere))
	}
	return problem
}

// listHere prints the groups at the session's relay.
func listHere(ctx context.Context, s *session) error {
	if err := s.recordNewGroups(ctx); err != nil {
		return err
	}
	all, problem := s.shelf.all()
	for _, g := range s.client.Groups() { // whose titles cannot be read yet
		if r, _ := s.shelf.find(g.String()); r == nil && lacksKey(g) {
			all = append(all, s.unnamed(g.Owner(), g.ID()))
		} else if r == nil && problem == nil {
			s.Console.Warnf("you are in a group that may be at another relay; "+
				"ask %s for its URL, and run sotto group join %v --relay URL", who(s.Book, g.Owner(), ""), g)
		}
	}
	if len(all) == 0 && problem == nil {
		s.Console.Warnf("you have no groups at this relay; make one with sotto group create TITLE, or try another with --relay")
		s.Console.Warnf("is one missing? %s", mayHaveExpired)
	}
	for _, r := range all {
		if a, err := s.Account(r.Relay, r.RelayKey); err != nil || a.Address != s.account.Address {
			continue
		}
		g, reason := s.client.Group(r.owner, r.id), ""
		if !s.hasState() {
			s.fetch(ctx, g)
		}
		status := roleOf(g, s.client.Key())
		switch join, err := s.pendingJoin(ctx, r); {
		case err != nil:
			return err
		case join != nil && (join.Err != nil || isPastAnswering(join) && !lacksKey(g)):
			status, reason = "refused", withoutPackage(whyNotJoined(join))
		case join != nil && time.Now().After(join.Link.Expires):
			status, reason = "waiting", whyNotJoined(join).Error()
		case join != nil && !lacksKey(g):
			status = "waiting"
		case errors.Is(g.Err(), client.ErrRemoved):
			status = "removed"
		case errors.Is(g.Err(), client.ErrNoGroupKey):
			status, reason = "waiting", mayBeElsewhere
			if lacksKey(g) {
				reason = keyIsMissing
			} else if !s.hasState() { // it has been joined, and the relay does not list the user any more
				status = "removed"
			}
		}
		if err := s.printGroup(r, status, reason); err != nil {
			return err
		}
	}
	return nil
}

// fetch gets a group from the relay, for a client that has none stored. The group's state shows whether that has worked.
func (s *session) fetch(ctx context.Context, g *client.Group) {
	s.account.Watchdog.Reset()
	ctx, cancel := s.untilSilent(ctx)
	defer cancel()
	_, _ = chat.Open(ctx, s.client, g, &chat.Options{Lazy: true})
}

// lacksKey reports whether the user is in a group with others, one of whom has yet to supply its key.
func lacksKey(g *client.Group) bool {
	return len(g.Members()) > 0 && errors.Is(g.Err(), client.ErrNoGroupKey) && !errors.Is(g.Err(), client.ErrRemoved)
}

func roleOf(g *client.Group, key crypto.PublicKey) string {
	switch {
	case key == g.Owner():
		return "owner"
	case slices.Contains(g.Admins(), key):
		return "admin"
	case g.ReadOnly():
		return "reader"
	}
	return "member"
}

// isReader reports whether a key is a member that cannot write.
func isReader(g *client.Group, key crypto.PublicKey) bool {
	return roleOf(g, key) == "reader" && slices.Contains(g.Members(), key)
}

func (s *session) printMember(key crypto.PublicKey, name, status string) error {
	return s.print(struct {
		Address string `json:"address"`
		Contact string `json:"contact,omitempty"`
		Name    string `json:"name,omitempty"`
		Status  string `json:"status"`
	}{key.String(), s.Book.ByKey(key).Name, name, status}, "%s: %s", who(s.Book, key, name), status)
}

// Members prints the members, and those who wait for the user's approval.
func Members(ctx context.Context, o *Options) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.mayLackState = true
	return s.run(ctx, func(ctx context.Context, s *session) error {
		names, err := s.memberNames(ctx)
		if err != nil {
			return err
		}
		links, err := s.group.Links(ctx)
		if err != nil {
			return err
		}
		for _, l := range links {
			for _, r := range l.Admitted {
				names[r.From] = cmp.Or(names[r.From], r.Name)
			}
		}
		requests, err := s.group.JoinRequests(ctx)
		for _, key := range append([]crypto.PublicKey{s.group.Owner()}, s.group.Members()...) {
			err = cmp.Or(err, s.printMember(key, names[key], roleOf(s.group, key)))
		}
		for _, r := range requests {
			err = cmp.Or(err, s.printMember(r.From, r.Name, "waiting"))
		}
		return err
	})
}

// memberNames returns the names that members have given in the chat, or none if its key is missing.
func (s *session) memberNames(ctx context.Context) (map[crypto.PublicKey]string, error) {
	names := make(map[crypto.PublicKey]string)
	if lacksKey(s.group) {
		return names, nil
	}
	err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	page, err := s.chat.Latest(ctx, namesWindow)
	if err != nil {
		return nil, err
	}
	for _, u := range page.Updates {
		names[u.From] = cmp.Or(u.Name, names[u.From])
	}
	return names, nil
}

// choose returns the key among some that text names, as a contact, an address or at least 8 digits of one.
func (s *session) choose(text, what string, keys []crypto.PublicKey) (crypto.PublicKey, error) {
	contact, err := s.Book.Resolve(text)
	keys = slices.DeleteFunc(keys, func(k crypto.PublicKey) bool {
		return (err != nil || k != contact.Key) && (len(text) < 8 || !strings.HasPrefix(k.String(), strings.ToLower(text)))
	})
	switch keys = slices.Compact(keys); len(keys) {
	case 0:
		return crypto.PublicKey{}, fmt.Errorf("%q is not the contact or address of %s; anybody can take any name, so give the address that sotto group members %s shows", text, what, s.name())
	case 1:
		return keys[0], nil
	}
	return crypto.PublicKey{}, fmt.Errorf("several addresses begin with %s; give the whole one from sotto group members %s --json", text, s.name())
}

// Add adds users by their addresses.
func Add(ctx context.Context, o *Options, contacts []account.Contact) error {
	return o.run(ctx, func(ctx context.Context, s *session) error {
		err := s.open(ctx)
		if err == nil {
			err = s.chat.Introduce(ctx) // from which they learn the title
		}
		var keys []crypto.PublicKey
		for _, c := range contacts {
			keys = append(keys, c.Key)
		}
		if err == nil {
			s.account.Watchdog.Reset()
			err = s.group.Add(ctx, keys...)
		}
		for _, c := range contacts {
			if err == nil {
				err = s.printMember(c.Key, "", "invited")
			}
		}
		if err == nil {
			s.Console.Warnf("a user of another relay must run sotto group join %s --relay %s",
				s.record.Group, console.ShellWord(s.account.Address))
			s.warnIfPrivate(ctx)
		}
		return err
	})
}

// warnIfPrivate says that a key which was added to a group may be unable to log in. A relay does not tell whom it admits.
func (s *session) warnIfPrivate(ctx context.Context) {
	const problem = "warning: the relay is private, and this does not let anybody into it; whoever cannot log in yet needs "
	capabilities, err := s.client.Capabilities(ctx)
	switch {
	case err == nil && slices.Contains(capabilities.Features, passwire.PassesFeature):
		s.Console.Warnf(problem+"a link from sotto group invite %s", s.name())
	case err == nil && capabilities.Unavailable[passwire.PassesFeature] != "", s.account.HasToken():
		s.Console.Warnf(problem + "access from its operator")
	}
}

// Remove removes a member. With acceptsLoss, it does so even if the group's key is missing.
func Remove(ctx context.Context, o *Options, member string, acceptsLoss bool) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.endsLinks = true
	return s.run(ctx, func(ctx context.Context, s *session) error {
		if lacksKey(s.group) && !acceptsLoss {
			return errors.New("the group's key has not arrived, and a removal without it would lose the group's history; " +
				"try again when another member has been online, or add --accept-loss")
		}
		if !lacksKey(s.group) {
			if err := s.open(ctx); err != nil {
				return err
			}
		}
		if acceptsLoss {
			s.group = s.group.AcceptingLoss()
		}
		key, err := s.choose(member, "a member that can be removed", s.group.Members())
		if err != nil {
			return err
		} else if err := s.group.Remove(ctx, key); err != nil {
			return err
		}
		s.Console.Warnf("all earlier invitation links of %s have ended", s.name())
		return s.printMember(key, "", "removed")
	})
}

// Leave leaves a group, refuses an invitation to it or withdraws the request to join it, and forgets it. The owner of
// a shared identity must confirm that.
func Leave(ctx context.Context, o *Options, isConfirmed bool) error {
	return o.runUnnamed(ctx, func(ctx context.Context, s *session) error {
		status := "left"
		if len(s.group.Members()) == 0 {
			status = "declined" // if it has no name either
		}
		join, err := s.pendingJoin(ctx, s.record)
		switch {
		case err != nil:
		case join != nil:
			err = join.Cancel(ctx)
		case s.group.Owner() == s.client.Key() && len(s.group.Members()) > 0:
			err = errors.New("the owner can leave only as the last member; remove the others first with sotto group remove")
		case s.group.Owner() == s.client.Key() && s.group.Err() == nil && s.account.IsShared() && !isConfirmed:
			err = errors.New("you are this group's last member, so leaving ends it for good, on all your devices, " +
				"and its messages cannot be read again; to do that, add --yes")
		default:
			err = s.group.Leave(ctx)
		}
		isNamed, isUnknown := s.record.Version != 0, errors.Is(err, client.ErrNoGroupKey)
		switch {
		case isUnknown && !isNamed:
			return fmt.Errorf("the relay at %s lists you in no such group", s.account.Address)
		case err != nil && !isUnknown: // a named group may never have arrived
			return err
		case !isNamed:
			return s.printGroup(s.record, status, "")
		}
		return s.forget("left")
	})
}

// Forget forgets the name of a group, without its relay.
func Forget(o *Options) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	if s.record == nil {
		return cmp.Or(s.damage, o.noGroup())
	}
	return s.forget("forgotten")
}

func (s *session) forget(status string) error {
	if err := s.shelf.remove(s.record); err != nil {
		return err
	}
	return s.printGroup(s.record, status, "")
}
