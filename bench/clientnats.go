package main

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

const subject = "bench"

// A natsPair uses nats.go, and encrypts with AES-256-GCM under a key that both clients know.
type natsPair struct {
	t                *trial
	sender, receiver *nats.Conn
	aead             cipher.AEAD
	concurrent       bool // the receiver handles messages on all cores, in any order
}

func openNATS(t *trial) (pair, error) { return connectNATS(t, "") }

// An xkeysPair is a natsPair whose messages and calls are encrypted between two keys, with Seal of nkeys' xkeys.
type xkeysPair struct {
	*natsPair
	near, far xkey // of the sender and of the receiver
}

// An xkey is a key pair, and the public key of its peer.
type xkey struct {
	nkeys.KeyPair
	peer string
}

func (k xkey) seal(plaintext []byte) ([]byte, error) { return k.Seal(plaintext, k.peer) }
func (k xkey) open(data []byte) ([]byte, error)      { return k.Open(data, k.peer) }

func openXKeys(t *trial) (pair, error) {
	connected, err := connectNATS(t, "")
	if err != nil {
		return nil, err
	}
	p := &xkeysPair{natsPair: connected}
	for own, other := range map[*xkey]*xkey{&p.near: &p.far, &p.far: &p.near} {
		if own.KeyPair, err = nkeys.CreateCurveKeys(); err != nil {
			return nil, err
		}
		if other.peer, err = own.PublicKey(); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// openConcurrentXKeys is openXKeys for many calls at a time.
func openConcurrentXKeys(t *trial) (pair, error) {
	p, err := openXKeys(t)
	if err == nil {
		p.(*xkeysPair).concurrent = true
	}
	return p, err
}

func (p *xkeysPair) messages(received func([]byte)) (func([]byte) error, error) {
	send := func(b []byte) error {
		sealed, err := p.near.seal(b)
		if err != nil {
			return err
		}
		return p.sender.Publish(subject, sealed)
	}
	return send, p.subscribe(p.far.open, func(_ *nats.Msg, plaintext []byte) error {
		received(plaintext)
		return nil
	})
}

func (p *xkeysPair) calls() (func([]byte) ([]byte, error), error) {
	call := func(request []byte) ([]byte, error) {
		sealed, err := p.near.seal(request)
		if err != nil {
			return nil, err
		}
		m, err := p.sender.Request(subject, sealed, 10*time.Second)
		if err != nil {
			return nil, err
		}
		return p.near.open(m.Data)
	}
	return call, p.subscribe(p.far.open, func(m *nats.Msg, request []byte) error {
		sealed, err := p.far.seal(request)
		if err != nil {
			return err
		}
		return m.Respond(sealed)
	})
}

// connectNATS starts a server with additional lines of configuration, and connects a pair to it.
func connectNATS(t *trial, config string) (*natsPair, error) {
	if err := startNATS(t, "ws", config); err != nil {
		return nil, err
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	p := &natsPair{t: t}
	if p.aead, err = cipher.NewGCMWithRandomNonce(block); err != nil {
		return nil, err
	}
	for _, conn := range []**nats.Conn{&p.sender, &p.receiver} {
		if *conn, err = nats.Connect(t.server.url(), nats.NoReconnect()); err != nil {
			return nil, err
		}
		t.cleanup((*conn).Close)
	}
	return p, nil
}

// sealer returns a function that encrypts into a buffer, which the next call reuses.
func (p *natsPair) sealer() func([]byte) []byte {
	var buf []byte
	return func(plaintext []byte) []byte {
		buf = p.aead.Seal(buf[:0], nil, plaintext, nil)
		return buf
	}
}

func (p *natsPair) open(data []byte) ([]byte, error) {
	return p.aead.Open(data[:0], nil, data, nil)
}

func (p *natsPair) subscribe(open func([]byte) ([]byte, error), handle func(m *nats.Msg, plaintext []byte) error) error {
	receive := func(m *nats.Msg) {
		plaintext, err := open(m.Data)
		if err == nil {
			err = handle(m, plaintext)
		}
		p.t.check(err)
	}
	queue, subscriptions := "", 1
	if p.concurrent { // each subscription has one goroutine
		queue, subscriptions = subject, runtime.GOMAXPROCS(0)
	}
	for range subscriptions {
		if _, err := p.receiver.QueueSubscribe(subject, queue, receive); err != nil {
			return err
		}
	}
	return p.receiver.Flush()
}

func (p *natsPair) messages(received func([]byte)) (func([]byte) error, error) {
	seal := p.sealer()
	send := func(b []byte) error { return p.sender.Publish(subject, seal(b)) }
	return send, p.subscribe(p.open, func(_ *nats.Msg, plaintext []byte) error {
		received(plaintext)
		return nil
	})
}

func (p *natsPair) stream(received func([]byte)) (func([]byte) error, error) {
	return p.messages(received)
}

func (p *natsPair) calls() (func([]byte) ([]byte, error), error) {
	sealRequest, sealResponse := p.sealer(), p.sealer()
	call := func(request []byte) ([]byte, error) {
		m, err := p.sender.Request(subject, sealRequest(request), 10*time.Second)
		if err != nil {
			return nil, err
		}
		return p.open(m.Data)
	}
	return call, p.subscribe(p.open, func(m *nats.Msg, request []byte) error { return m.Respond(sealResponse(request)) })
}

func (p *natsPair) files() (func(string, []byte) error, error) {
	send, err := p.fileSender()
	return func(name string, content []byte) error { return send(name, slices.Chunk(content, blockSize)) }, err
}

// fileSender sends a file in blocks. Both clients know its name and size without a message.
func (p *natsPair) fileSender() (func(name string, blocks iter.Seq[[]byte]) error, error) {
	if err := os.Mkdir(p.t.downloads(), 0o700); err != nil {
		return nil, err
	}
	var file atomic.Pointer[os.File]
	var sent int64
	f := newFlow(p.t, blocksPending)
	send, err := p.messages(func(block []byte) {
		_, err := file.Load().Write(block)
		p.t.check(err)
		f.arrive(1)
	})
	return func(name string, blocks iter.Seq[[]byte]) error {
		out, err := os.Create(filepath.Join(p.t.downloads(), name))
		if err != nil {
			return err
		}
		file.Store(out)
		for block := range blocks {
			if sent++; f.await(sent - blocksPending) {
				p.t.check(send(block))
			}
		}
		f.await(sent)
		return errors.Join(context.Cause(p.t.ctx), out.Sync(), out.Close())
	}, err
}
