package grouptopics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

var errNotMember = errors.New("client: the publisher is not a member of the group")

// maxRetainedNames is how many of its latest retained names a group remembers.
const maxRetainedNames = 1024

// Names has the values of client.Names.
type Names uint8

const (
	NamesClear Names = iota
	NamesBlinded
	NamesFlat
)

// A Sealer hides a group's publications from relays, and possibly their names (spec native.md, "Sealing"). It
// implements subscription.Opener, and is safe for concurrent use.
type Sealer struct {
	topics *Topics
	group  groupdriver.Name
	names  Names
}

// Sealer returns the Sealer of a group.
func (t *Topics) Sealer(group groupdriver.Name, names Names) *Sealer { return &Sealer{t, group, names} }

// LockNames must be held from sealing a retained value until it is queued.
func (s *Sealer) LockNames(ctx context.Context) (unlock func(), err error) {
	return s.topics.naming.Acquire(ctx)
}

func (s *Sealer) view() *groupdriver.View { return s.topics.driver.Table.Get(s.group) }

func (s *Sealer) Name(k subscription.Key) (subscription.Key, error) {
	v := s.view()
	if !v.HasKey() { // reading goes on while a repair is due
		return k, v.Err
	}
	return s.blind(v.Latest(), k, (*crypto.GroupKey).BlindFilter)
}

func (s *Sealer) blind(key *crypto.GroupKey, k subscription.Key, as func(*crypto.GroupKey, string, bool) (string, error)) (_ subscription.Key, err error) {
	if s.names != NamesClear && k.Kind == subscription.Topic {
		k.Name, err = as(key, k.Name, s.names == NamesFlat)
	}
	return k, err
}

// Seal returns the destination and data to publish in place of the given ones.
func (s *Sealer) Seal(to subscription.Key, data []byte) (subscription.Key, []byte, error) {
	v := s.view()
	key, err := v.Latest(), v.Err
	if err != nil {
		return to, nil, err
	}
	if to, err = s.blind(key, to, (*crypto.GroupKey).BlindTopic); err != nil || len(data) == 0 && to.Kind == subscription.Topic {
		return to, nil, err
	}
	data, err = key.Seal(to.Name, crypto.Content{Type: crypto.Raw, Data: data})
	return to, data, err
}

func (s *Sealer) FormerNames(k subscription.Key) (names []subscription.Key) {
	v := s.view()
	current, err := s.Name(k)
	if err != nil || current == k || !v.KnowsMembers(s.topics.driver.Table.Self) {
		return nil
	}
	for _, old := range v.UsableKeys(s.topics.driver.Table.Now().UnixMilli()) {
		if name, err := old.Key.BlindFilter(k.Name, s.names == NamesFlat); err == nil && name != current.Name {
			names = append(names, topicKey(name))
		}
	}
	return names
}

func (s *Sealer) Paused() bool {
	return s.promptedView().Holding
}

// promptedView is view for a caller that needs the rosters compared. A secondary client does that only when it must.
func (s *Sealer) promptedView() *groupdriver.View {
	v := s.view()
	if v.Holding && s.topics.secondary {
		s.topics.driver.Prompt(s.group, v, s.topics.driver.Table.Self)
	}
	return v
}

// FindGroup fetches the group from the relay if the client does not know it.
func (s *Sealer) FindGroup(ctx context.Context) error {
	return s.topics.driver.Find(ctx, s.group, false)
}

// AwaitKey waits while the client is finding out whether it has missed a removal, so that the next publication is
// not sealed under a key that a removed member has. With mayBeOffline, it does not wait for a connection.
func (s *Sealer) AwaitKey(ctx context.Context, mayBeOffline bool) error {
	if err := s.topics.driver.Find(ctx, s.group, mayBeOffline); err != nil {
		return err
	}
	for {
		conn := s.topics.connections.Current()
		v := s.promptedView()
		switch {
		case conn == nil && (mayBeOffline || !v.IsHosted() || v.Err != nil):
			return nil
		case conn == nil:
			if _, err := s.topics.connections.Await(ctx); err != nil {
				return err
			}
		case !v.Holding:
			return nil
		default:
			select {
			case <-v.Released():
			case <-conn.Context.Done():
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

func (s *Sealer) Late() func([]byte) bool {
	v := s.view()
	return func(data []byte) bool {
		id, epoch, err := crypto.ParseGroupHead(data)
		late := err == nil && id == s.group.ID && epoch > v.KeyEpoch()
		if late {
			s.topics.driver.Prompt(s.group, v, s.topics.driver.Table.Self)
		}
		return late
	}
}

func (s *Sealer) Err() error {
	if s.view().Err == groups.ErrRemoved {
		return groups.ErrRemoved
	}
	return nil
}

func (s *Sealer) Open(p *subscription.Publication) error {
	v, self := s.view(), s.topics.driver.Table.Self
	if len(p.Data) == 0 {
		if !v.Admits(self, p.From, nil) {
			return errNotMember
		}
		return nil
	}
	id, epoch, err := crypto.ParseGroupHead(p.Data)
	if err != nil {
		return err
	}
	err = groups.ErrNoKey
	for _, k := range slices.Backward(v.UsableKeys(s.topics.driver.Table.Now().UnixMilli())) { // a fork can give an epoch two keys
		if id != s.group.ID || k.Key.Epoch() != epoch {
			continue
		}
		var c crypto.Content
		if c, err = k.Key.Open(p.Topic, p.Data); err != nil {
			continue
		}
		if !v.Admits(self, p.From, k.Key) {
			return errNotMember
		}
		if k.Key != v.Latest() && !p.Retained && p.From != self {
			s.topics.driver.Prompt(s.group, v, p.From)
		}
		p.Data = c.Data
		return nil
	}
	// The client lacks the key, because it may have skipped the publication's epoch, or joined after it.
	if err == groups.ErrNoKey && id == s.group.ID && !p.Retained && v.Has(p.From) {
		return fmt.Errorf("%w (%w)", subscription.ErrMissed, err)
	}
	return err
}

// RecordRetained is called with a name and its sealed or empty data, before they are retained.
func (s *Sealer) RecordRetained(ctx context.Context, name string, data []byte) error {
	if s.names == NamesClear {
		s.topics.keeper.record(s.group, name, data)
	}
	if s.names == NamesClear || len(data) == 0 {
		return nil
	}
	_, epoch, err := crypto.ParseGroupHead(data)
	r := groups.RetainedName{Epoch: epoch, Name: name}
	if err != nil || slices.Contains(retained(s.view()), r) {
		return err
	}
	return s.topics.driver.EditRetained(ctx, s.group, func(names []groups.RetainedName) []groups.RetainedName {
		return append(names[max(0, len(names)+1-maxRetainedNames):], r)
	})
}
