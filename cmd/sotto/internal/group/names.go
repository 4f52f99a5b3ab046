package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
)

// This file finds the group that a command names. A name is kept on the shelf of the machine on which the user has joined the
// group, and as its alias at the relay, where the identity's other machines find it.

const (
	titleWait     = 5 * time.Second // for the title of a group that is new here
	silentTraffic = 1 << 10         // bytes that heartbeats may move in that time
	lookupsAtOnce = 16
	namesWindow   = 200 // the latest messages, in which names and the title are looked for
)

// findAlias looks for Options.Group among the aliases, unless the shelf has it and is right.
func (s *session) findAlias(ctx context.Context) error {
	if s.Group == "" {
		return nil
	}
	accepted, err := s.acceptedGroups(ctx)
	if s.record != nil {
		s.record, _ = s.shelf.find(s.Group)
	}
	if s.record != nil {
		return nil
	}
	accepted = slices.DeleteFunc(accepted, func(a client.AcceptedGroup) bool { return !account.IsSameName(a.Alias, s.Group) })
	switch {
	case err != nil || len(accepted) == 0:
		return err
	case len(accepted) > 1:
		return errSameName(s.Group)
	}
	g := accepted[0].Group
	s.record, err = s.shelf.find(g.String())
	if s.record != nil || err != nil {
		return err
	}
	names := s.lookUpNames(ctx, accepted[0])
	if errors.Is(g.Err(), client.ErrNoGroupKey) && !lacksKey(g) { // a record would claim that the group is at this relay
		s.record = s.unnamed(g.Owner(), g.ID())
		return nil
	}
	s.record, err = s.shelf.add(s.account, g.Owner(), g.ID(), *names)
	return err
}

// acceptedGroups returns the groups that the identity has on any machine.
func (s *session) acceptedGroups(ctx context.Context) ([]client.AcceptedGroup, error) {
	accepted, err := s.client.AcceptedGroups(ctx)
	if errors.Is(err, client.ErrNoRecords) { // an applicant has no records
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return accepted, s.releaseNames(accepted)
}

// releaseNames renames the groups that the user is not in, if another machine has since given their names to other groups.
func (s *session) releaseNames(accepted []client.AcceptedGroup) error {
	isAccepted := make(map[string]bool)
	for _, a := range accepted {
		isAccepted[a.Group.String()] = true
	}
	records, _ := s.shelf.all()
	for _, r := range records {
		if isAccepted[r.Group] || r.RelayKey != s.account.Status().RelayKey {
			continue
		}
		if slices.ContainsFunc(accepted, func(a client.AcceptedGroup) bool { return account.IsSameName(a.Alias, r.Name) }) {
			r.Name = s.shelf.newName(r, "old-"+r.Name, false, records)
			err := s.shelf.save(r)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// findGroup sets the session's group, after naming those that are new here if necessary.
func (s *session) findGroup(ctx context.Context) (err error) {
	if s.Group == "" {
		return nil
	}
	if s.record == nil && s.hasState() {
		if err = s.recordNewGroups(ctx); err == nil {
			s.record, err = s.shelf.find(s.Group)
		}
	}
	if owner, id, invalid := client.ParseGroupName(s.Group); s.record == nil && invalid == nil {
		if s.takesUnnamed || !s.hasState() || lacksKey(s.client.Group(owner, id)) {
			s.record = s.unnamed(owner, id)
		}
	}
	if s.record == nil {
		return cmp.Or(err, s.notFound())
	}
	s.group = s.client.Group(s.record.owner, s.record.id)
	if s.As != "" && s.As != s.record.As && s.record.Version != 0 {
		s.record, err = s.shelf.add(s.account, s.record.owner, s.record.id, naming{as: s.As})
	}
	return err
}

// unnamed returns a record that is not stored, for a group at the session's relay.
func (s *session) unnamed(owner crypto.PublicKey, id crypto.GroupID) *record {
	name := fullName(owner, id)
	return &record{Group: name, Name: name, As: s.As, Relay: s.account.Address, owner: owner, id: id}
}

func (o *Options) noGroup() error {
	return fmt.Errorf("you have no group %s; sotto group list shows yours, and sotto group create or join adds one",
		console.Quote(o.Group))
}

func (s *session) notFound() error {
	if s.hasState() {
		return fmt.Errorf("%w; %s", s.noGroup(), mayBeElsewhere)
	}
	return fmt.Errorf("the relay at %s has no group of yours with the name %s; "+
		"run sotto group list where you have joined it, which shows its name and stores that at the relay, or give its OWNER/ID; "+
		"%s. %s", s.account.Address, console.Quote(s.Group), mayBeElsewhere, mayHaveExpired)
}

// recordNewGroups names the groups that the identity has joined by an invitation, or has on another machine.
func (s *session) recordNewGroups(ctx context.Context) error {
	all, err := s.acceptedGroups(ctx)
	if err != nil {
		return err
	}
	for _, g := range s.client.Groups() {
		all = append(all, client.AcceptedGroup{Group: g})
	}
	// The user's own names come first, so that no title can take one of them.
	slices.SortStableFunc(all, func(a, b client.AcceptedGroup) int { return cmp.Compare(len(b.Alias), len(a.Alias)) })
	known, problem := s.shelf.all()
	if problem != nil && s.hasState() { // an unreadable record may be of any of these groups
		return nil
	}
	isKnown := make(map[string]bool)
	for _, r := range known {
		isKnown[r.Group] = true
	}
	all = slices.DeleteFunc(all, func(a client.AcceptedGroup) bool {
		wasKnown := isKnown[a.Group.String()]
		isKnown[a.Group.String()] = true
		isUnlisted := s.hasState() && errors.Is(a.Group.Err(), client.ErrNoGroupKey)
		return wasKnown || isUnlisted || lacksKey(a.Group)
	})
	found := make([]*naming, len(all))
	inParallel(len(all), func(i int) { found[i] = s.lookUpNames(ctx, all[i]) })
	for i, n := range found {
		if n == nil {
			continue
		}
		_, err = s.shelf.add(s.account, all[i].Group.Owner(), all[i].Group.ID(), *n)
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// inParallel calls do for each number below n, several at a time, so that their round trips overlap.
func inParallel(n int, do func(i int)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, lookupsAtOnce)
	for i := range n {
		slots <- struct{}{}
		running.Go(func() {
			do(i)
			<-slots
		})
	}
	running.Wait()
}

// lookUpNames returns the names of a group, or nil if it has none, because it is at another relay or has no chat.
func (s *session) lookUpNames(ctx context.Context, a client.AcceptedGroup) *naming {
	defer s.account.Watchdog.Reset()
	ctx, cancel := s.untilSilent(ctx)
	defer cancel()
	n, err := namesIn(ctx, s.client, a.Group)
	if err != nil && a.Alias == "" {
		return nil
	}
	n.alias = a.Alias
	return &n
}

// namesIn returns a group's title, and the name with which the user has last introduced itself there. The names on its
// other posts may be those of jobs.
func namesIn(ctx context.Context, c *client.Client, g *client.Group) (naming, error) {
	room, err := chat.Open(ctx, c, g, &chat.Options{Lazy: true})
	if err != nil {
		return naming{}, err
	}
	page, err := room.Latest(ctx, namesWindow)
	if err != nil {
		return naming{}, err
	}
	n := naming{title: room.Title()}
	for _, u := range page.Updates {
		if u.From == c.Key() && len(u.Messages) == 0 {
			n.as = cmp.Or(u.Name, n.as)
		}
	}
	return n, nil
}

// rememberTitle stores the title that the chat has come across. Another command may have changed the record meanwhile.
func (s *session) rememberTitle() {
	if s.chat == nil || s.chat.Title() == s.record.title() {
		return
	}
	s.record.setTitle(s.chat.Title())
	stored, _ := s.shelf.find(s.record.Group)
	if stored != nil && stored.TitleSerial <= s.record.TitleSerial {
		stored.setTitle(s.chat.Title())
		_ = s.shelf.save(stored) // the owner's later messages repeat the title
	}
}

// untilSilent returns a context that ends when the connection has moved next to nothing for titleWait. On a slow link, an
// answer may take much longer than that.
func (s *session) untilSilent(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for {
			before := s.account.Status().Traffic()
			if !retry.Sleep(ctx, titleWait) || s.account.Status().Traffic()-before < silentTraffic {
				return
			}
		}
	}()
	return ctx, cancel
}

// storeAliases gives the relay the names of its groups that have no alias yet. The next command repeats what fails.
func (s *session) storeAliases(ctx context.Context) {
	if !s.hasState() {
		return
	}
	accepted, _ := s.client.AcceptedGroups(ctx)
	for _, a := range accepted {
		if a.Alias != "" {
			continue
		}
		r, err := readRecord(s.shelf.path(a.Group.String(), ".json"))
		if err != nil || r.RelayKey != s.account.Status().RelayKey {
			continue
		}
		_, err = s.storeAlias(ctx, a.Group, r.Name)
		if err != nil {
			return
		}
	}
}

// storeAlias gives a group a name as its alias, with a number if another machine has taken that, and returns the alias.
func (s *session) storeAlias(ctx context.Context, g *client.Group, name string) (string, error) {
	base := name
	for number := 2; ; number++ {
		accepted, err := s.client.AcceptedGroups(ctx)
		if err != nil {
			return "", err
		}
		if !slices.ContainsFunc(accepted, func(a client.AcceptedGroup) bool {
			return a.Group.String() != g.String() && account.IsSameName(a.Alias, name)
		}) {
			err = g.SetAlias(ctx, name)
			if !errors.Is(err, client.ErrAliasTaken) {
				return name, err
			}
		}
		name = numbered(base, number)
	}
}

// shareName makes sure that the name of a group that the user has just made or joined means the same on all machines. No
// script uses it yet, so it can still change.
func (s *session) shareName(ctx context.Context) error {
	alias, err := s.storeAlias(ctx, s.group, s.record.Name)
	if err != nil || alias == s.record.Name {
		return nil // storeAliases tries again
	}
	if other, _ := s.shelf.find(alias); other != nil {
		return nil
	}
	s.record.Name = alias
	return s.shelf.save(s.record)
}
