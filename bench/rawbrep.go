package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// rawBrep is sotto with the dialect brep. Messages are DATA and PUBLISH frames without signatures,
// which only recipients would verify.
type rawBrep struct {
	ids     bool // messages have ids, and recipients acknowledge them
	durable bool // the relay has a disk, and senders ask for receipts
	flags   []string
}

func (r rawBrep) start(t *trial, scheme string) error {
	flags := append([]string{"--limits", "off"}, r.flags...)
	if r.durable {
		flags = append(flags, "--data", "data")
	}
	return startSotto(t, scheme, "brep", flags...)
}

type brepPeer struct {
	rawBrep
	*wire
	users   []*crypto.Identity
	key     crypto.PublicKey
	relay   crypto.PublicKey
	payload []byte // scratch memory of send
	acks    []byte // for the messages of the current read
}

func (r rawBrep) login(t *trial, u user) (peer, error) {
	w, err := dialWire(t, "/brep")
	if err != nil {
		return nil, err
	}
	p := &brepPeer{rawBrep: r, wire: w, users: t.users, key: t.users[u.number].Public()}
	if err := p.handshake(t.users[u.number]); err != nil || !u.subscribes {
		return p, err
	}
	p.write(&frame.Brep{Type: frame.TypeRequest, Payload: []byte(`{"t":"subscribe","topic":"` + topic + `","req":1}`)})
	response, err := p.await(frame.TypeResponse)
	if err == nil && !bytes.Contains(response.Payload, []byte(`"ok":true`)) {
		err = fmt.Errorf("the relay has refused the subscription: %q", response.Payload)
	}
	return p, err
}

// handshake follows spec brep.md, "Handshake v2". Unlike package handshake it does not verify the
// relay's signature, which would take CPU time from the server.
func (p *brepPeer) handshake(id *crypto.Identity) error {
	challenge, err := p.await(frame.TypeHandshake)
	if err != nil {
		return err
	}
	p.relay = challenge.Sender
	relay, nonce, role := p.relay[:], make([]byte, 32), []byte{0}
	copy(nonce, challenge.Payload[:8]) // the relay's protocol number, so that any release can be measured
	p.write(&frame.Brep{
		Type:      frame.TypeHandshake,
		Signature: id.Sign(slices.Concat([]byte("sotto handshake v2 client\x00"), relay, challenge.Payload, nonce, p.key[:], role)),
		Payload:   slices.Concat(challenge.Payload, nonce, relay, role),
	})
	_, err = p.await(frame.TypeHandshake)
	return err
}

func (p *brepPeer) write(f *frame.Brep) {
	f.Sender = p.key
	p.beginMessage(f.Size())
	p.out = f.Append(p.out)
	p.endMessage(f.Size())
}

// splitBrep is the splitter of brep.
func splitBrep(b []byte) (int, error) {
	_, n, err := frame.NextBrep(b, maxReplyBytes)
	return n, err
}

// await flushes, and returns the next frame, which must have the given type.
func (p *brepPeer) await(want frame.Type) (frame.Brep, error) {
	b, err := p.exchange(splitBrep)
	if err != nil {
		return frame.Brep{}, err
	}
	if frame.Type(b[frame.BrepTypeOffset]) != want {
		return frame.Brep{}, unexpectedFrame(b)
	}
	return frame.DecodeBrep(b)
}

func unexpectedFrame(b []byte) error {
	return fmt.Errorf("the relay has sent an unexpected frame of type %#x: %.200q", b[frame.BrepTypeOffset], b[frame.BrepHeaderSize:])
}

func (p *brepPeer) send(to int, m message) {
	f := frame.Brep{Type: frame.TypeData}
	if to == everyone {
		f.Type = frame.TypePublish
		p.payload = (&frame.Publication{Name: []byte(topic), Content: m}).Append(p.payload[:0])
	} else {
		key := p.users[to].Public()
		p.payload = append(append(p.payload[:0], key[:]...), m...)
	}
	if p.ids {
		binary.LittleEndian.PutUint64(f.ID[:], rand.Uint64())
		binary.LittleEndian.PutUint64(f.ID[8:], rand.Uint64())
	}
	if p.durable {
		f.Flags = frame.FlagReceipt
	}
	f.Payload = p.payload
	p.write(&f)
}

func (p *brepPeer) receive(handle func([]byte) error) error {
	err := p.batch(splitBrep, func(b []byte) error { return p.dispatch(b, handle) })
	if err != nil || len(p.acks) == 0 {
		return err
	}
	for acks := range slices.Chunk(p.acks, 256*frame.AckSize) {
		p.write(&frame.Brep{Type: frame.TypeAck, Payload: acks})
	}
	p.acks = p.acks[:0]
	return p.flush()
}

func (p *brepPeer) dispatch(b []byte, handle func([]byte) error) error {
	const senderOffset = frame.BrepIDOffset + 16
	payload := b[frame.BrepHeaderSize:]
	switch frame.Type(b[frame.BrepTypeOffset]) {
	case frame.TypeData:
		if p.ids {
			p.acks = (&frame.Ack{Sender: [32]byte(b[senderOffset:]), ID: [16]byte(b[frame.BrepIDOffset:])}).Append(p.acks)
		}
		return handle(payload[min(len(p.key), len(payload)):])
	case frame.TypeMessage:
		if publication, err := frame.DecodePublication(payload); err == nil {
			return handle(publication.Content)
		}
	case frame.TypeReceipt:
		if receipt, err := frame.DecodeReceipt(payload); err == nil && receipt.Status == frame.ReceiptStored {
			return handle(nil)
		}
	case frame.TypePing, frame.TypeIncoming:
		return nil
	}
	return unexpectedFrame(b)
}
