package main

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const chatNodes = 3 // of the cluster

func openRawChats(t *trial) (chatServer, error) {
	err := startLogRelay(t, "--data", "data")
	if err != nil {
		return nil, err
	}
	return connectRawChats(t, []*server{t.server})
}

// openAnnouncements is like openRawChats, but only the owners post.
func openAnnouncements(readOnly bool) chatOpener {
	return func(t *trial) (chatServer, error) {
		err := startLogRelay(t, "--data", "data")
		if err != nil {
			return nil, err
		}
		s, err := connectRawChats(t, []*server{t.server})
		if err != nil {
			return nil, err
		}
		s.ownerPosts = true
		s.readOnly = readOnly
		return s, nil
	}
}

// openClusterChats spreads the members of each group over all nodes.
func openClusterChats(t *trial) (chatServer, error) {
	nodes, err := startCluster(t)
	if err != nil {
		return nil, err
	}
	return connectRawChats(t, nodes)
}

// startCluster returns the nodes. The trial then measures the CPU time of the nodes and the database.
func startCluster(t *trial) ([]*server, error) {
	database, flags, err := startPostgres(t, &pgtest.Options{Fsync: true})
	if err != nil {
		return nil, err
	}
	var nodes []*server
	for range chatNodes {
		err := startLogRelay(t, flags...)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, t.server)
	}
	t.serverCPU = func() (total time.Duration) {
		for _, node := range nodes {
			total += cpuTime(node.pid)
		}
		return total + database.CPUTime()
	}
	return nodes, nil
}

// sottoChats has a Go client for each user. Member 0 of a group is its owner.
type sottoChats struct {
	t       *trial
	clients []*client.Client
}

func openClientChats(t *trial) (chatServer, error) {
	err := startLogRelay(t, "--data", "data")
	if err != nil {
		return nil, err
	}
	s := &sottoChats{t: t, clients: make([]*client.Client, chatMembers*t.chats)}
	t.inParallel(len(s.clients), func(user int) (err error) {
		s.clients[user], err = sottoClients{}.connect(t, t.users[user])
		return err
	})
	return s, context.Cause(t.ctx)
}

func (s *sottoChats) join(group int, received func(int, []byte)) (func(int, []byte) error, error) {
	t := s.t
	owners, err := s.clients[t.chatUser(group, 0)].NewGroup(t.ctx)
	if err != nil {
		return nil, err
	}
	err = owners.Add(t.ctx, t.chatKeys(group)...)
	if err != nil {
		return nil, err
	}
	logs := make([]*history.Log, chatMembers)
	for member := range logs {
		g := s.clients[t.chatUser(group, member)].Group(owners.Owner(), owners.ID())
		logs[member], err = history.Open(t.ctx, g, benchName, nil)
		if err != nil {
			return nil, err
		}
		err = followLog(t, logs[member], func(item []byte) { received(member, item) })
		if err != nil {
			return nil, err
		}
	}
	return func(member int, item []byte) error { return logs[member].Append(t.ctx, item) }, nil
}

// natsChats has a file stream for each group, and an ordered consumer for each member. One stream with a subject for
// each group would be several times slower, because each consumer searches it for its next message.
type natsChats struct {
	*natsPair
	users []jetstream.JetStream
}

func openStreamChats(t *trial) (chatServer, error) {
	p, err := connectNATS(t, jetStreamConfig("always"))
	if err != nil {
		return nil, err
	}
	failOnError := nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { t.fail(err) })
	s := &natsChats{natsPair: p, users: make([]jetstream.JetStream, chatMembers*t.chats)}
	t.inParallel(len(s.users), func(user int) error {
		conn, err := nats.Connect(t.server.url(), nats.NoReconnect(), failOnError)
		if err != nil {
			return err
		}
		context.AfterFunc(t.ctx, conn.Close)
		s.users[user], err = jetstream.New(conn)
		return err
	})
	return s, context.Cause(t.ctx)
}

func (s *natsChats) join(group int, received func(int, []byte)) (func(int, []byte) error, error) {
	t, name := s.t, fmt.Sprint(subject, group)
	_, err := s.users[t.chatUser(group, 0)].CreateStream(t.ctx, jetstream.StreamConfig{Name: name, Storage: jetstream.FileStorage})
	if err != nil {
		return nil, err
	}
	for member := range chatMembers {
		consumer, err := s.users[t.chatUser(group, member)].OrderedConsumer(t.ctx, name, jetstream.OrderedConsumerConfig{})
		if err != nil {
			return nil, err
		}
		consuming, err := consumer.Consume(func(m jetstream.Msg) {
			item, err := s.open(m.Data())
			t.check(err)
			received(member, item)
		})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(t.ctx, consuming.Stop)
	}
	seal := s.sealer()
	return func(member int, item []byte) error {
		_, err := s.users[t.chatUser(group, member)].Publish(t.ctx, name, seal(item))
		return err
	}, nil
}
