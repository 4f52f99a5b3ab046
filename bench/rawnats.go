package main

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"strconv"

	"github.com/nats-io/nkeys"

	"github.com/sotto-relay/sotto/crypto"
)

// rawNATS is nats-server, by default without authentication. User n subscribes to the subject u.n.
type rawNATS struct {
	// durable makes senders publish to a JetStream stream, with the subject mail.n for user n. The
	// server syncs each message before it confirms it.
	durable bool

	// nkeys makes each user sign the server's nonce, with the same key as for sotto.
	nkeys bool
}

func (r rawNATS) start(t *trial, scheme string) error {
	if r.nkeys {
		var users []byte
		for _, id := range t.users {
			users = fmt.Appendf(users, "{nkey: %s}\n", nkeyOf(id))
		}
		return startNATS(t, scheme, fmt.Sprintf("authorization { users: [\n%s] }", users))
	}
	if !r.durable {
		return startNATS(t, scheme, "")
	}
	if err := startNATS(t, scheme, `jetstream { store_dir: "data", sync_interval: always }`); err != nil {
		return err
	}
	p, err := r.connect(t, user{})
	if err != nil {
		return err
	}
	defer p.conn.Close()
	p.publish([]byte("$JS.API.STREAM.CREATE.MAIL"), []byte(`{"name":"MAIL","subjects":["mail.*"],"storage":"file"}`))
	return awaitStored(p)
}

type natsPeer struct {
	rawNATS
	*wire
	replyTo string // with a space before it; empty unless durable
	subject []byte // scratch memory of send
	pending []byte // commands that flush puts into one WebSocket frame
}

func (r rawNATS) login(t *trial, u user) (peer, error) {
	p, err := r.connect(t, u)
	if err != nil || !u.fetches {
		return p, err
	}
	p.publish([]byte("$JS.API.CONSUMER.CREATE.MAIL"), fmt.Appendf(nil, `{"stream_name":"MAIL","config":`+
		`{"filter_subject":"mail.%d","deliver_subject":"u.%[1]d","ack_policy":"none","mem_storage":true}}`, u.number))
	return p, p.flush()
}

func (r rawNATS) connect(t *trial, u user) (*natsPeer, error) {
	w, err := dialWire(t, "/")
	if err != nil {
		return nil, err
	}
	p := &natsPeer{rawNATS: r, wire: w}
	var proof string
	if r.nkeys {
		if proof, err = p.signNonce(t.users[u.number]); err != nil {
			return nil, err
		}
	}
	p.pending = fmt.Appendf(nil, "CONNECT {\"verbose\":false,\"protocol\":1%s}\r\nSUB u.%d 1\r\n", proof, u.number)
	if r.durable {
		p.replyTo = fmt.Sprint(" reply.", u.number)
		p.pending = fmt.Appendf(p.pending, "SUB%s 2\r\n", p.replyTo)
	}
	if u.subscribes {
		p.pending = append(p.pending, "SUB "+topic+" 3\r\n"...)
	}
	p.pending = append(p.pending, "PING\r\n"...)
	err = p.flush()
	for b := []byte(nil); err == nil && string(b) != "PONG\r\n"; {
		b, err = p.next(splitNATS)
	}
	return p, err
}

// signNonce reads the server's INFO, and returns the fields of CONNECT that authenticate id.
func (p *natsPeer) signNonce(id *crypto.Identity) (string, error) {
	info, err := p.next(splitNATS)
	_, rest, _ := bytes.Cut(info, []byte(`"nonce":"`))
	nonce, _, ok := bytes.Cut(rest, []byte(`"`))
	if !ok {
		return "", cmp.Or(err, fmt.Errorf("nats-server has sent no nonce: %q", info))
	}
	signature := id.Sign(nonce)
	return fmt.Sprintf(`,"nkey":"%s","sig":"%s"`, nkeyOf(id), base64.RawURLEncoding.EncodeToString(signature[:])), nil
}

func nkeyOf(id *crypto.Identity) []byte {
	key := id.Public()
	text, _ := nkeys.Encode(nkeys.PrefixByteUser, key[:]) // fails only for an unknown prefix
	return text
}

// splitNATS returns the size of a line, or of a MSG line together with its payload.
func splitNATS(b []byte) (int, error) {
	n := bytes.IndexByte(b, '\n') + 1
	switch {
	case n < len("+OK\r\n"):
		return 0, nil
	case b[0] == '-':
		return 0, fmt.Errorf("nats-server has sent %q", b[:n])
	case b[0] != 'M':
		return n, nil
	}
	line := b[:n-2]
	size, err := strconv.ParseUint(string(line[bytes.LastIndexByte(line, ' ')+1:]), 10, 24)
	if n += int(size) + 2; n > len(b) {
		return 0, err
	}
	return n, err
}

func (p *natsPeer) publish(subject, payload []byte) {
	b := append(append(append(p.pending, "PUB "...), subject...), p.replyTo...)
	b = strconv.AppendInt(append(b, ' '), int64(len(payload)), 10)
	p.pending = append(append(append(b, "\r\n"...), payload...), "\r\n"...)
}

func (p *natsPeer) send(to int, m message) {
	switch {
	case to == everyone:
		p.subject = append(p.subject[:0], topic...)
	case p.durable:
		p.subject = strconv.AppendInt(append(p.subject[:0], "mail."...), int64(to), 10)
	default:
		p.subject = strconv.AppendInt(append(p.subject[:0], "u."...), int64(to), 10)
	}
	p.publish(p.subject, m)
}

func (p *natsPeer) flush() error {
	if n := len(p.pending); p.websocket {
		p.beginMessage(n)
		p.out, p.pending = append(p.out, p.pending...), p.pending[:0]
		p.endMessage(n)
	} else {
		p.out, p.pending = p.pending, p.out
	}
	return p.wire.flush()
}

func (p *natsPeer) receive(handle func([]byte) error) error {
	return p.batch(splitNATS, func(b []byte) error {
		if b[0] != 'M' { // INFO or PING
			return nil
		}
		payload := b[bytes.IndexByte(b, '\n')+1 : len(b)-2]
		switch {
		case !bytes.HasPrefix(b, []byte("MSG reply.")):
			return handle(payload)
		case bytes.Contains(payload, []byte(`"error"`)):
			return fmt.Errorf("JetStream has answered %q", payload)
		}
		return handle(nil)
	})
}
