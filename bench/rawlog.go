package main

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A rawLog is a store with minimal clients, whose entries are like those of rawChats. User 0 owns the group, and reads.
type rawLog struct {
	t     *trial
	owner *chatPeer
	feed  logs.ID
}

func openRawLog(t *trial) (store, error) {
	err := startLogRelay(t, "--data", "data")
	if err != nil {
		return nil, err
	}
	l := &rawLog{t: t}
	l.owner, err = connectChatPeer(t, t.server, 0)
	if err != nil {
		return nil, err
	}
	var writers []crypto.PublicKey
	for _, user := range t.users[1 : 1+t.logWriters] {
		writers = append(writers, user.Public())
	}
	l.feed, err = l.owner.host(crypto.GroupID{1}, writers)
	return l, err
}

func (l *rawLog) writer(n int) (func([][]byte) error, error) {
	p, err := connectChatPeer(l.t, l.t.server, 1+n)
	if err != nil {
		return nil, err
	}
	return p.writer(l.feed), nil
}

func (l *rawLog) reader(size int) (func(func([][]byte) bool) error, error) {
	return func(received func([][]byte) bool) error {
		reading, stop := context.WithCancel(l.t.ctx)
		defer stop()
		var items [][]byte
		err := l.owner.follow(l.feed, func(content []byte) {
			items = slices.AppendSeq(items[:0], slices.Chunk(content, size))
			if reading.Err() == nil && !received(items) {
				stop()
			}
		})
		if err != nil {
			return err
		}
		<-reading.Done()
		return context.Cause(l.t.ctx)
	}, nil
}
