package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const (
	// sealingBytes is about what the Go client adds to the items of an entry: the nonce, some fields, padding and the tag.
	sealingBytes = 92

	maxReplyBytes = 256 << 10
	readCredit    = 1 << 30 // more than any trial reads
)

func randomID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

// A chatPeer is a minimal client of logs, which can have several frames under way. Its entries have the size of real
// ones, but are neither signed nor encrypted, which only other members would notice.
type chatPeer struct {
	t  *trial
	id *crypto.Identity

	mu       sync.Mutex // guards handlers, and writing to peer
	peer     *brepPeer
	handlers map[[16]byte]func(*logs.Reply) // by the id of the frame
}

func connectChatPeer(t *trial, node *server, user int) (*chatPeer, error) {
	w, err := node.dialWire(t, new(net.Dialer), "/brep")
	if err != nil {
		return nil, err
	}
	w.maxBuffer = maxReplyBytes
	id := t.users[user]
	p := &chatPeer{t: t, id: id, peer: &brepPeer{wire: w, key: id.Public()}, handlers: make(map[[16]byte]func(*logs.Reply))}
	err = p.peer.handshake(id)
	if err != nil {
		return nil, err
	}
	w.onPing = func(payload []byte) {
		p.mu.Lock()
		defer p.mu.Unlock()
		t.check(w.pong(payload))
	}
	go p.readAll()
	return p, nil
}

// host gives the relay the roster of a new group, and returns a feed of that.
func (p *chatPeer) host(group crypto.GroupID, members []crypto.PublicKey) (logs.ID, error) {
	payload, feed, err := firstRoster(p.id, group, p.peer.relay, members)
	if err != nil {
		return feed, err
	}
	return feed, p.call(&frame.Brep{Type: frame.TypeRoster, ID: randomID(), Payload: payload}, nil)
}

// follow passes the items of each entry to received, in one slice. It returns after the first reply.
func (p *chatPeer) follow(feed logs.ID, received func([]byte)) error {
	start := frame.BrepHeaderSize + len(entryPrefix(feed))
	read := &frame.Brep{Type: frame.TypeRead, ID: randomID(), Payload: (&logs.Read{Log: feed, Credit: readCredit}).Append(nil)}
	return p.call(read, func(e logs.Entry) { received(e.Frame[min(start, len(e.Frame)):]) })
}

// writer returns a function that appends an entry, and waits until it is stored.
func (p *chatPeer) writer(feed logs.ID) func(items [][]byte) error {
	id, prefix, number := randomID(), entryPrefix(feed), uint32(0)
	return func(items [][]byte) error {
		number++
		binary.BigEndian.PutUint32(id[12:], number) // as in the runs of real writers
		return p.call(&frame.Brep{Type: frame.TypeAppend, ID: id, Payload: slices.Concat(prefix, slices.Concat(items...))}, nil)
	}
}

// entryPrefix returns what precedes the items in an APPEND frame's payload.
func entryPrefix(feed logs.ID) []byte {
	return append((&logs.Header{Log: feed, Epoch: 1}).Append(nil, frame.TypeAppend), make([]byte, sealingBytes)...)
}

// call sends a frame, and waits for its first reply. It passes the entries of all replies to received.
func (p *chatPeer) call(f *frame.Brep, received func(logs.Entry)) error {
	answered := make(chan struct{}, 1)
	err := p.send(f, func(r *logs.Reply) {
		for _, e := range r.Entries {
			received(e)
		}
		select {
		case answered <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	select {
	case <-answered:
		return nil
	case <-p.t.ctx.Done():
		return context.Cause(p.t.ctx)
	}
}

func (p *chatPeer) send(f *frame.Brep, handle func(*logs.Reply)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if handle != nil {
		p.handlers[f.ID] = handle
	}
	p.peer.write(f)
	return p.peer.flush()
}

// readAll fails the trial when the connection ends, or the relay refuses a frame.
func (p *chatPeer) readAll() {
	for p.t.ctx.Err() == nil {
		p.t.check(p.peer.batch(splitBrep, p.dispatch))
	}
}

func (p *chatPeer) dispatch(b []byte) error {
	f, err := frame.DecodeBrep(b)
	switch {
	case err != nil:
		return err
	case f.Type == frame.TypePing:
		return p.send(&frame.Brep{Type: frame.TypePong, Payload: f.Payload}, nil)
	case f.Type != frame.TypeLogReply:
		return unexpectedFrame(b)
	}
	reply, err := logs.DecodeReply(f.Payload)
	if err != nil {
		return err
	}
	if reply.Code != 0 {
		return fmt.Errorf("the relay has refused a frame: %s", reply.Reason)
	}
	p.mu.Lock()
	handle := p.handlers[f.ID]
	if reply.Flags&logs.Last != 0 {
		delete(p.handlers, f.ID)
	}
	p.mu.Unlock()
	if handle == nil {
		return unexpectedFrame(b)
	}
	handle(&reply)
	return nil
}
