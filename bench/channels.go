package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

const service = "bench"

type channelPair struct {
	t        *trial
	sender   *channel.Mux
	receiver crypto.PublicKey
	listener *channel.Listener
}

// openChannels starts sotto serve with the given flags. The clients have their default settings.
func openChannels(t *trial, flags ...string) (pair, error) {
	if err := t.serve("sotto", append([]string{"serve", "--listen", "ws://" + t.address}, flags...)...); err != nil {
		return nil, err
	}
	sender, _, err := connect(t)
	if err != nil {
		return nil, err
	}
	receiver, key, err := connect(t)
	if err != nil {
		return nil, err
	}
	listener, err := receiver.Listen(t.ctx, service, channel.AllowAll)
	return &channelPair{t: t, sender: sender, receiver: key, listener: listener}, err
}

func connect(t *trial) (*channel.Mux, crypto.PublicKey, error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	config, err := dial.Config("ws://"+t.address, id, nil)
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	config.Logger = slog.New(slog.DiscardHandler)
	config.Trace = &client.Trace{Disconnected: func(err error, _ time.Duration) { t.fail(fmt.Errorf("disconnected: %w", err)) }}
	c, err := client.New(t.ctx, config)
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	t.cleanup(func() { c.Close() })
	return channel.New(c, nil), id.Public(), nil
}

func (p *channelPair) dial() (sender, receiver *channel.Channel, err error) {
	if sender, err = p.sender.Dial(p.t.ctx, p.receiver, service); err != nil {
		return nil, nil, err
	}
	receiver, err = p.listener.Accept(p.t.ctx)
	return sender, receiver, err
}

// consume passes what read returns to received, until that fails.
func (p *channelPair) consume(read func() ([]byte, error), received func([]byte)) {
	for {
		b, err := read()
		if err != nil {
			p.t.fail(err)
			return
		}
		received(b)
	}
}

func (p *channelPair) messages(received func([]byte)) (func([]byte) error, error) {
	sender, receiver, err := p.dial()
	if err != nil {
		return nil, err
	}
	go p.consume(func() ([]byte, error) { return receiver.Receive(p.t.ctx) }, received)
	return func(b []byte) error { return sender.Send(p.t.ctx, b) }, nil
}

func (p *channelPair) stream(received func([]byte)) (func([]byte) error, error) {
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

func (p *channelPair) calls() (func([]byte) ([]byte, error), error) {
	go func() {
		p.t.fail(p.listener.Serve(func(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
			return request, nil
		}))
	}()
	return func(request []byte) ([]byte, error) { return p.sender.Call(p.t.ctx, p.receiver, service, request) }, nil
}
