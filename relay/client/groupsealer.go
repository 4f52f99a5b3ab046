package client

import (
	"context"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

var errNotMember = errors.New("client: the publisher is not a member of the group")

// A groupSealer implements sealer for a group.
type groupSealer struct {
	parts *groupParts
	group groupName
	names Names
}

func (s *groupSealer) view() *groupView { return s.parts.table.get(s.group) }

func (s *groupSealer) Name(k subscription.Key) (subscription.Key, error) {
	v := s.view()
	if !v.HasKey() { // reading goes on while a repair is due
		return k, v.err
	}
	return s.blind(v.Latest(), k, (*crypto.GroupKey).BlindFilter)
}

func (s *groupSealer) blind(key *crypto.GroupKey, k subscription.Key, as func(*crypto.GroupKey, string, bool) (string, error)) (_ subscription.Key, err error) {
	if s.names != NamesClear && k.Kind == subscription.Topic {
		k.Name, err = as(key, k.Name, s.names == NamesFlat)
	}
	return k, err
}

func (s *groupSealer) seal(to subscription.Key, data []byte) (subscription.Key, []byte, error) {
	v := s.view()
	key, err := v.Latest(), v.err
	if err != nil {
		return to, nil, err
	}
	if to, err = s.blind(key, to, (*crypto.GroupKey).BlindTopic); err != nil || len(data) == 0 && to.Kind == subscription.Topic {
		return to, nil, err
	}
	data, err = key.Seal(to.Name, crypto.Content{Type: crypto.Raw, Data: data})
	return to, data, err
}

func (s *groupSealer) FormerNames(k subscription.Key) (names []subscription.Key) {
	v := s.view()
	current, err := s.Name(k)
	if err != nil || current == k || !v.KnowsMembers(s.parts.table.self) {
		return nil
	}
	for _, old := range v.UsableKeys(s.parts.table.now().UnixMilli()) {
		if name, err := old.Key.BlindFilter(k.Name, s.names == NamesFlat); err == nil && name != current.Name {
			names = append(names, topicKey(name))
		}
	}
	return names
}

func (s *groupSealer) Paused() bool {
	v := s.view()
	if v.holding && s.parts.driver.secondary { // which compares rosters only when it must
		s.parts.driver.prompt(s.group, v, s.parts.table.self)
	}
	return v.holding
}

func (s *groupSealer) Late() func([]byte) bool {
	v := s.view()
	return func(data []byte) bool {
		id, epoch, err := crypto.ParseGroupHead(data)
		late := err == nil && id == s.group.id && epoch > v.KeyEpoch()
		if late {
			s.parts.driver.prompt(s.group, v, s.parts.table.self)
		}
		return late
	}
}

func (s *groupSealer) Err() error {
	if s.view().HasEnded() {
		return ErrRemoved
	}
	return nil
}

func (s *groupSealer) Open(p *subscription.Publication) error {
	v, self := s.view(), s.parts.table.self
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
	err = ErrNoGroupKey
	for _, k := range slices.Backward(v.UsableKeys(s.parts.table.now().UnixMilli())) { // a fork can give an epoch two keys
		if id != s.group.id || k.Key.Epoch() != epoch {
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
			s.parts.driver.prompt(s.group, v, p.From)
		}
		p.Data = c.Data
		return nil
	}
	return err
}

func (s *groupSealer) recordRetained(ctx context.Context, name string, data []byte) error {
	if s.names == NamesClear {
		s.parts.keeper.record(s.group, name, data)
	}
	if s.names == NamesClear || len(data) == 0 {
		return nil
	}
	_, epoch, err := crypto.ParseGroupHead(data)
	r := retainedName{Epoch: epoch, Name: name}
	if err != nil || slices.Contains(s.parts.table.retained(s.group), r) {
		return err
	}
	return s.parts.driver.editRetained(ctx, s.group, func(names []retainedName) []retainedName {
		return append(names[max(0, len(names)+1-maxRetainedNames):], r)
	})
}
