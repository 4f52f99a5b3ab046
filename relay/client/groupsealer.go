package client

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A groupSealer implements sealer for a group.
type groupSealer struct {
	manager *groupManager
	group   groupName
	names   Names
}

func (s *groupSealer) key() (*crypto.GroupKey, error) {
	state := s.manager.table.state(s.group)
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

func (s *groupSealer) Open(p *subscription.Publication) error {
	if len(p.Data) == 0 {
		return nil
	}
	id, epoch, err := crypto.ParseGroupHead(p.Data)
	if err != nil {
		return err
	}
	state := s.manager.table.state(s.group)
	if state == nil || id != s.group.id {
		return ErrNoGroupKey
	}
	now := time.Now()
	for _, k := range state.Keys {
		if k.Epoch() != epoch || !k.Replaced.IsZero() && now.Sub(k.Replaced) >= groupKeyTime {
			continue
		}
		c, err := k.Open(p.Topic, p.Data)
		if err != nil {
			return err
		}
		p.Data = c.Data
		return nil
	}
	return ErrNoGroupKey
}

func (s *groupSealer) recordRetained(ctx context.Context, name string, data []byte) error {
	if s.names == NamesClear {
		return nil
	}
	_, epoch, err := crypto.ParseGroupHead(data)
	if err != nil {
		return err
	}
	r := retainedName{Epoch: epoch, Name: name}
	return s.manager.table.update(ctx, s.group, func(state *groupState) (*groupState, error) {
		if slices.Contains(state.Retained, r) {
			return nil, nil
		}
		next := *state
		next.Retained = append(slices.Clone(state.Retained), r)
		next.Retained = next.Retained[max(0, len(next.Retained)-maxRetainedNames):]
		return &next, nil
	})
}
