package client

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A groupSealer implements sealer for a group.
type groupSealer struct {
	parts *groupParts
	group groupName
	names Names
}

func (s *groupSealer) key() (*crypto.GroupKey, error) {
	state := s.parts.table.state(s.group)
	if err := state.err(); err != nil {
		return nil, err
	}
	return state.latest(), nil
}

func (s *groupSealer) Name(k subscription.Key) (subscription.Key, error) {
	return s.blind(k, (*crypto.GroupKey).BlindFilter)
}

func (s *groupSealer) blind(k subscription.Key, as func(*crypto.GroupKey, string, bool) (string, error)) (subscription.Key, error) {
	key, err := s.key()
	if err != nil || s.names == NamesClear || k.Kind != subscription.Topic {
		return k, err
	}
	k.Name, err = as(key, k.Name, s.names == NamesFlat)
	return k, err
}

func (s *groupSealer) seal(to subscription.Key, data []byte) (subscription.Key, []byte, error) {
	key, err := s.key()
	if err != nil {
		return to, nil, err
	}
	if to, err = s.blind(to, (*crypto.GroupKey).BlindTopic); err != nil || len(data) == 0 && to.Kind == subscription.Topic {
		return to, nil, err
	}
	data, err = key.Seal(to.Name, crypto.Content{Type: crypto.Raw, Data: data})
	return to, data, err
}

func (s *groupSealer) FormerNames(k subscription.Key) (names []subscription.Key) {
	state := s.parts.table.state(s.group)
	current, err := s.Name(k)
	if err != nil || current == k || !state.knowsMembers(s.parts.table.owns(s.group)) {
		return nil
	}
	for _, key := range state.usableKeys() {
		if name, err := key.BlindFilter(k.Name, s.names == NamesFlat); err == nil && name != current.Name {
			names = append(names, topicKey(name))
		}
	}
	return names
}

func (s *groupSealer) Late() func([]byte) bool {
	state := s.parts.table.state(s.group)
	return func(data []byte) bool {
		id, epoch, err := crypto.ParseGroupHead(data)
		late := err == nil && id == s.group.id && epoch > state.keyEpoch()
		if late {
			s.parts.relay.fetchKey(s.group, state)
		}
		return late
	}
}

func (s *groupSealer) Err() error {
	if s.parts.table.state(s.group).hasEnded() {
		return ErrRemoved
	}
	return nil
}

func (s *groupSealer) Open(p *subscription.Publication) error {
	state := s.parts.table.state(s.group)
	if len(p.Data) == 0 {
		return s.checkMember(state, p.From)
	}
	id, epoch, err := crypto.ParseGroupHead(p.Data)
	if err != nil {
		return err
	}
	keys := state.usableKeys()
	i := slices.IndexFunc(keys, func(k store.GroupKey) bool { return k.Epoch() == epoch })
	if i < 0 || id != s.group.id {
		return ErrNoGroupKey
	}
	c, err := keys[i].Open(p.Topic, p.Data)
	if err != nil {
		return err
	}
	if epoch < state.epoch() {
		if err := s.checkMember(state, p.From); err != nil {
			return err
		}
		if !p.Retained {
			s.parts.mail.remind(s.group, state, p.From)
		}
	}
	p.Data = c.Data
	return nil
}

// checkMember fails if a publisher is known not to be a member.
func (s *groupSealer) checkMember(state *groupState, from crypto.PublicKey) error {
	if s.parts.table.excludes(s.group, state, from) {
		return errNotMember
	}
	return nil
}

func (s *groupSealer) recordRetained(ctx context.Context, name string, data []byte) error {
	if s.names == NamesClear {
		s.parts.keeper.record(s.group, name, data)
	}
	if s.names == NamesClear || len(data) == 0 {
		return nil
	}
	_, epoch, err := crypto.ParseGroupHead(data)
	if err != nil {
		return err
	}
	r := retainedName{Epoch: epoch, Name: name}
	return s.parts.table.update(ctx, s.group, func(state *groupState) (*groupState, error) {
		if slices.Contains(state.Retained, r) {
			return nil, nil
		}
		next := *state
		next.Retained = append(slices.Clone(state.Retained), r)
		next.Retained = next.Retained[max(0, len(next.Retained)-maxRetainedNames):]
		return &next, nil
	})
}
