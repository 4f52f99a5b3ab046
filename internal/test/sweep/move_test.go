//go:build long || medium

package sweep

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

// moveAndReturn takes a group of its own to a relay without faults, and back. It then ends the group.
func (s *scenario) moveAndReturn() {
	owner := s.newPerson("mover")
	owner.store = inbox.NewMemoryState(nil)
	owner.start()
	group := get(s.world, "make a group", owner.NewGroup)
	open := func(ctx context.Context) (*history.Log, error) { return history.Open(ctx, group, "chat", nil) }
	get(s.world, "open a log", open)
	owner.stop()

	other := get(s.world, "start another relay", func(context.Context) (*node.Node, error) {
		return node.New(node.Config{Identity: testenv.NumberedIdentity(2), Logger: s.log})
	})
	defer other.Close()
	there := get(s.world, "log in there", func(ctx context.Context) (*client.Client, error) {
		config := &client.Config{Identity: owner.identity, Dial: other.Dialer("brep"), Store: owner.store, Logger: s.log}
		return client.New(ctx, config)
	})
	defer there.Close()
	moved := there.Group(group.Owner(), group.ID())
	s.do("move the group", moved.Move)

	owner.store = nil
	owner.start()
	defer owner.stop()
	get(s.world, "announce the move", func(ctx context.Context) ([]crypto.PublicKey, error) {
		return moved.AnnounceMove(ctx, owner.Client, "wss://other.example")
	})
	group = owner.Group(group.Owner(), group.ID())
	log := get(s.world, "open the log at the former relay", open)
	write := func(ctx context.Context) error { return log.Append(ctx, []byte("text")) }
	err := s.try(write)
	s.check(errors.As(err, new(*client.MovedError)), "an append after the move got error %v", err)

	s.do("move the group back", group.Move)
	s.do("append after the return", write)

	s.do("end the group", group.Leave)
	s.check(errors.Is(group.Err(), client.ErrRemoved), "the ended group has error %v", group.Err())
}
