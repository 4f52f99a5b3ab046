package main

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// A member is a client with its group and the group's log.
type member struct {
	client *client.Client
	group  *client.Group
	log    *history.Log
}

// A sottoGroup is the owner of a group, at a relay with --data. The owner is user 0.
type sottoGroup struct {
	member
	t *trial
}

// startLogRelay starts a relay whose logs hold all that a trial writes. The flags select its store.
func startLogRelay(t *trial, flags ...string) error {
	flags = append(flags, "--limits", "off", "--limit", "log-entries=10000000", "--limit", "log-bytes=4GB")
	return startSotto(t, "ws", "", flags...)
}

// startGroup starts a relay, and makes a group of the first n users.
func startGroup(t *trial, n int) (*sottoGroup, error) {
	return startGroupWith(t, n, []string{"--data", "data"})
}

// startGroupWith is startGroup for the store that the flags select.
func startGroupWith(t *trial, n int, flags []string) (g *sottoGroup, err error) {
	if err := startLogRelay(t, flags...); err != nil {
		return nil, err
	}
	g = &sottoGroup{t: t}
	if g.client, err = (sottoClients{}).connect(t, t.users[0]); err != nil {
		return nil, err
	}
	if g.group, err = g.client.NewGroup(t.ctx); err != nil {
		return nil, err
	}
	var keys []crypto.PublicKey
	for _, u := range t.users[1:n] {
		keys = append(keys, u.Public())
	}
	if err := g.group.Add(t.ctx, keys...); err != nil {
		return nil, err
	}
	g.log, err = history.Open(t.ctx, g.group, benchName, nil)
	return g, err
}

func openLog(t *trial) (store, error) { return startGroup(t, t.logWriters+1) }

// join connects a user, and opens the log, which also gets it the group's key.
func (g *sottoGroup) join(user int, secondary bool) (m member, err error) {
	if m.client, err = (sottoClients{secondary: secondary}).connect(g.t, g.t.users[user]); err != nil {
		return m, err
	}
	m.group = m.client.Group(g.group.Owner(), g.group.ID())
	m.log, err = history.Open(g.t.ctx, m.group, benchName, nil)
	return m, err
}

func (g *sottoGroup) writer(n int) (func([][]byte) error, error) {
	m, err := g.join(1+n, false)
	return func(items [][]byte) error { return m.log.Append(g.t.ctx, items...) }, err
}

func (g *sottoGroup) reader(int) (func(func([][]byte) bool) error, error) {
	return func(received func([][]byte) bool) error {
		for e, err := range g.log.Read(g.t.ctx, history.Cursor{}) {
			if err != nil || len(e.Items) > 0 && !received(e.Items) {
				return err
			}
		}
		return nil
	}, nil
}

func (g *sottoGroup) append(b []byte) error { return g.log.Append(g.t.ctx, b) }

func (g *sottoGroup) publish(b []byte) error {
	_, err := g.group.Topics(client.NamesClear).Publish(g.t.ctx, benchName, b)
	return err
}

func (g *sottoGroup) followLog(m member, received func([]byte)) error {
	return followLog(g.t, m.log, received)
}

// followLog passes a log's items to received. It returns when the reader has caught up.
func followLog(t *trial, log *history.Log, received func([]byte)) error {
	ready, caughtUp := context.WithCancel(t.ctx)
	go func() {
		defer caughtUp()
		for e, err := range log.Read(t.ctx, history.Cursor{}) {
			if err != nil {
				t.fail(err)
				return
			}
			caughtUp() // the log is empty at first
			for _, item := range e.Items {
				received(item)
			}
		}
	}()
	<-ready.Done()
	return context.Cause(t.ctx)
}

func (g *sottoGroup) followTopic(m member, received func([]byte)) error {
	s, err := m.group.Topics(client.NamesClear).Subscribe(g.t.ctx, benchName)
	if err != nil {
		return err
	}
	go func() {
		for p, err := range s.Messages(g.t.ctx) {
			if err != nil || p.Gap {
				g.t.fail(errors.Join(errors.New("a subscriber has missed publications"), err))
				return
			}
			received(p.Data)
		}
	}()
	return nil
}

// A natsStream is a file stream of JetStream. An entry is one message, encrypted as by a natsPair.
type natsStream struct {
	*natsPair
	stream jetstream.Stream
}

func jetStreamConfig(syncInterval string) string {
	return `jetstream { store_dir: "data", sync_interval: "` + syncInterval + `" }`
}

// openStream returns an opener for a server with the given sync_interval.
func openStream(syncInterval string) storeOpener {
	return func(t *trial) (store, error) {
		p, err := connectNATS(t, jetStreamConfig(syncInterval))
		if err != nil {
			return nil, err
		}
		js, err := jetstream.New(p.receiver)
		if err != nil {
			return nil, err
		}
		stream, err := js.CreateStream(t.ctx, jetstream.StreamConfig{Name: subject, Storage: jetstream.FileStorage})
		return natsStream{p, stream}, err
	}
}

func (s natsStream) writer(int) (func([][]byte) error, error) {
	conn, err := nats.Connect(s.t.server.url(), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	s.t.cleanup(conn.Close)
	js, err := jetstream.New(conn)
	seal := s.sealer()
	return func(items [][]byte) error {
		_, err := js.Publish(s.t.ctx, subject, seal(bytes.Join(items, nil)))
		return err
	}, err
}

func (s natsStream) reader(size int) (func(func([][]byte) bool) error, error) {
	consumer, err := s.stream.OrderedConsumer(s.t.ctx, jetstream.OrderedConsumerConfig{})
	return func(received func([][]byte) bool) error {
		messages, err := consumer.Messages()
		if err != nil {
			return err
		}
		defer messages.Stop()
		defer context.AfterFunc(s.t.ctx, messages.Stop)()
		for items := [][]byte(nil); ; {
			m, err := messages.Next()
			if err != nil {
				return err
			}
			plaintext, err := s.open(m.Data())
			if items = slices.AppendSeq(items[:0], slices.Chunk(plaintext, size)); err != nil || !received(items) {
				return err
			}
		}
	}, err
}
