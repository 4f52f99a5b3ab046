package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/state"
)

const benchName = "bench"

// sottoClients selects how the relay and the two clients differ from their defaults.
type sottoClients struct {
	defaultLimits bool // otherwise the relay runs with --limits off
	secondary     bool
	noExtraCard   bool // do not call PublishCard, which sends a request of its own

	openStore func(dir string) (inbox.State, error) // nil for no Store
	configure func(*client.Config)                  // may be nil
}

func stateStore(dir string) (inbox.State, error) { return state.Open(dir) }

func diskStore(dir string) (inbox.State, error) {
	db, err := disk.Open(dir, nil)
	if err != nil {
		return nil, err
	}
	return db.State(), nil
}

// A sottoPair uses relay/client. Its messages travel in a channel.
type sottoPair struct {
	t                *trial
	sender, receiver *client.Client
	to               crypto.PublicKey // of the receiver
}

// A letterPair is a sottoPair whose messages are letters.
type letterPair struct{ *sottoPair }

// A topicPair is a sottoPair whose messages are publications, sealed for a group of the two.
type topicPair struct{ *sottoPair }

func (o sottoClients) open(t *trial) (pair, error) { return o.connectPair(t) }

func (o sottoClients) openLetters(t *trial) (pair, error) {
	p, err := o.connectPair(t)
	return letterPair{p}, err
}

func (o sottoClients) openTopic(t *trial) (pair, error) {
	p, err := o.connectPair(t)
	return topicPair{p}, err
}

func (o sottoClients) connectPair(t *trial) (p *sottoPair, err error) {
	limits := "off"
	if o.defaultLimits {
		limits, t.throttled = "on", true
	}
	if err := startSotto(t, "ws", "", "--limits", limits); err != nil {
		return nil, err
	}
	p = &sottoPair{t: t, to: t.users[1].Public()}
	if p.sender, err = o.connect(t, t.users[0]); err != nil {
		return nil, err
	}
	p.receiver, err = o.connect(t, t.users[1])
	return p, err
}

func (o sottoClients) connect(t *trial, id *crypto.Identity) (*client.Client, error) {
	config, err := dial.Config(t.server.url(), id, nil)
	if err != nil {
		return nil, err
	}
	config.Secondary = o.secondary
	config.Logger = slog.New(slog.DiscardHandler)
	config.Files = &client.FilePolicy{Accept: client.SaveTo(t.downloads(), client.SaveLimits{})}
	config.Trace = &client.Trace{
		Disconnected: func(err error, _ time.Duration) { t.fail(fmt.Errorf("disconnected: %w", err)) },
		StoreFailed:  t.fail,
	}
	if o.openStore != nil {
		store, err := o.openStore(filepath.Join(t.dir, id.String()))
		if err != nil {
			return nil, err
		}
		t.cleanup(func() { store.Close() })
		config.Store = store
	}
	if o.configure != nil {
		o.configure(config)
	}
	c, err := client.New(t.ctx, config)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(t.ctx, func() { c.Close() }) // at once, or thousands of clients would keep reconnecting
	t.cleanup(func() { c.Close() })
	if o.secondary || o.noExtraCard {
		return c, nil
	}
	return c, c.PublishCard(t.ctx)
}

// handleLetters passes the content of each letter to received, until the trial ends.
func handleLetters(t *trial, c *client.Client, received func([]byte), options ...client.HandleOption) {
	handle := func(_ context.Context, l *client.Letter) error {
		received(l.Data)
		return nil
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		t.fail(c.Handle(t.ctx, handle, options...))
	}()
	t.cleanup(func() { <-ended }) // before the Store is closed
}

func (p letterPair) messages(received func([]byte)) (func([]byte) error, error) {
	handleLetters(p.t, p.receiver, received)
	return func(b []byte) error {
		_, err := p.sender.Send(p.t.ctx, p.to, client.Raw(b), client.NoWait())
		return err
	}, nil
}

// calls answers each letter with a letter.
func (p letterPair) calls() (func([]byte) ([]byte, error), error) {
	ctx, replies := p.t.ctx, make(chan []byte, 1)
	handleLetters(p.t, p.sender, func(reply []byte) { replies <- reply })
	handleLetters(p.t, p.receiver, func(request []byte) {
		_, err := p.receiver.Send(ctx, p.sender.Key(), client.Raw(request), client.NoWait())
		p.t.check(err)
	})
	return func(request []byte) ([]byte, error) {
		_, err := p.sender.Send(ctx, p.to, client.Raw(request), client.NoWait())
		if err != nil {
			return nil, err
		}
		select {
		case reply := <-replies:
			return reply, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}, nil
}

func (p topicPair) messages(received func([]byte)) (func([]byte) error, error) {
	ctx := p.t.ctx
	group, err := p.sender.NewGroup(ctx)
	if err != nil {
		return nil, err
	}
	if err := group.Add(ctx, p.to); err != nil {
		return nil, err
	}
	member := p.receiver.Group(group.Owner(), group.ID())
	if _, err := history.Open(ctx, member, benchName, nil); err != nil { // which fetches the group's key
		return nil, err
	}
	sub, err := member.Topics(client.NamesClear).Subscribe(ctx, topic)
	if err != nil {
		return nil, err
	}
	go func() {
		for m, err := range sub.Messages(ctx) {
			if p.t.check(err); err == nil {
				received(m.Data) // a gap has none, which fails the trial
			}
		}
	}()
	topics := group.Topics(client.NamesClear)
	return func(b []byte) error {
		_, err := topics.Publish(ctx, topic, b, client.NoWait())
		return err
	}, nil
}

func (p *sottoPair) files() (func(string, []byte) error, error) {
	return func(name string, content []byte) error {
		return p.sender.SendFile(p.t.ctx, p.to, client.FileSource{Name: name, Size: int64(len(content)), Content: bytes.NewReader(content)})
	}, nil
}

func (p *sottoPair) listen() (*channel.Listener, error) {
	return channel.New(p.receiver, nil).Listen(p.t.ctx, benchName, channel.AllowAll)
}

func (p *sottoPair) dial() (sender, receiver *channel.Channel, err error) {
	listener, err := p.listen()
	if err != nil {
		return nil, nil, err
	}
	if sender, err = channel.New(p.sender, nil).Dial(p.t.ctx, p.to, benchName); err != nil {
		return nil, nil, err
	}
	receiver, err = listener.Accept(p.t.ctx)
	return sender, receiver, err
}

// consume passes what read returns to received, until that fails.
func (p *sottoPair) consume(read func() ([]byte, error), received func([]byte)) {
	for {
		b, err := read()
		if err != nil {
			p.t.fail(err)
			return
		}
		received(b)
	}
}

func (p *sottoPair) messages(received func([]byte)) (func([]byte) error, error) {
	sender, receiver, err := p.dial()
	if err != nil {
		return nil, err
	}
	go p.consume(func() ([]byte, error) { return receiver.Receive(p.t.ctx) }, received)
	return func(b []byte) error { return sender.Send(p.t.ctx, b) }, nil
}

func (p *sottoPair) stream(received func([]byte)) (func([]byte) error, error) {
	sender, receiver, err := p.dial()
	if err != nil {
		return nil, err
	}
	out, in, buf := sender.NetConn(), receiver.NetConn(), make([]byte, blockSize)
	go p.consume(func() ([]byte, error) {
		n, err := in.Read(buf)
		return buf[:n], err
	}, received)
	return func(b []byte) error {
		_, err := out.Write(b)
		return err
	}, nil
}

func (p *sottoPair) calls() (func([]byte) ([]byte, error), error) {
	listener, err := p.listen()
	if err != nil {
		return nil, err
	}
	go func() {
		p.t.fail(listener.Serve(func(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
			return request, nil
		}))
	}()
	caller := channel.New(p.sender, nil)
	return func(request []byte) ([]byte, error) { return caller.Call(p.t.ctx, p.to, benchName, request) }, nil
}
