package main

import (
	"context"
	"encoding/binary"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// rawChats has a chatPeer for each user. Member 0 of a group is its owner.
type rawChats struct {
	t     *trial
	peers []*chatPeer

	ownerPosts bool // in place of every member
	readOnly   bool // the other members are readers
}

func connectRawChats(t *trial, nodes []*server) (*rawChats, error) {
	s := &rawChats{t: t, peers: make([]*chatPeer, chatMembers*t.chats)}
	t.inParallel(len(s.peers), func(user int) (err error) {
		s.peers[user], err = connectChatPeer(t, nodes[user%len(nodes)], user)
		return err
	})
	return s, context.Cause(t.ctx)
}

func (s *rawChats) join(group int, received func(int, []byte)) (func(int, []byte) error, error) {
	var id crypto.GroupID
	binary.BigEndian.PutUint64(id[:], uint64(group))
	if s.readOnly {
		id = roster.WithReaders(id)
	}
	feed, err := s.peers[s.t.chatUser(group, 0)].host(id, s.t.chatKeys(group))
	if err != nil {
		return nil, err
	}
	var writers [chatMembers]func([][]byte) error
	for member := range writers {
		p := s.peers[s.t.chatUser(group, member)]
		err := p.follow(feed, func(item []byte) { received(member, item) })
		if err != nil {
			return nil, err
		}
		writers[member] = p.writer(feed)
		if s.ownerPosts {
			writers[member] = writers[0]
		}
	}
	return func(member int, item []byte) error { return writers[member]([][]byte{item}) }, nil
}
