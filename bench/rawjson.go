package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"

	"github.com/sotto-relay/sotto/frame"
)

// rawJSON is sotto with the dialect json, for direct messages over TCP. The content is in base64.
type rawJSON struct{}

func (rawJSON) start(t *trial, scheme string) error {
	return startSotto(t, scheme, "json", "--limits", "off")
}

type jsonPeer struct {
	*wire
	text    []byte // scratch memory of send
	content []byte // scratch memory of receive
}

func (rawJSON) login(t *trial, u user) (peer, error) {
	w, err := dialWire(t, "")
	if err != nil {
		return nil, err
	}
	p := &jsonPeer{wire: w}
	p.write(fmt.Appendf(nil, `{"t":"register","addr":"u%d"}`, u.number))
	answer, err := p.exchange(splitJSON)
	if err == nil && !bytes.Contains(answer, []byte(`"registered"`)) {
		err = fmt.Errorf("the relay has refused the registration: %q", answer)
	}
	return p, err
}

func splitJSON(b []byte) (int, error) {
	skip, n, _, err := frame.NextJSON(b, maxReadBuffer)
	return skip + n, err
}

func (p *jsonPeer) write(text []byte) {
	p.out = append(frame.AppendJSONHead(p.out, len(text)), text...)
}

func (p *jsonPeer) send(to int, m message) {
	p.text = strconv.AppendInt(append(p.text[:0], `{"t":"send","to":"u`...), int64(to), 10)
	p.text = base64.StdEncoding.AppendEncode(append(p.text, `","ct":"`...), m)
	p.text = append(p.text, `"}`...)
	p.write(p.text)
}

func (p *jsonPeer) receive(handle func([]byte) error) error {
	return p.batch(splitJSON, func(b []byte) (err error) {
		_, encoded, ok := bytes.Cut(b, []byte(`"ct":"`))
		if !ok && bytes.Contains(b, []byte(`"queued"`)) {
			return nil // the message has taken the way through the inbox
		}
		p.content, err = base64.StdEncoding.AppendDecode(p.content[:0], bytes.TrimSuffix(encoded, []byte(`"}`)))
		if !ok || err != nil {
			return fmt.Errorf("the relay has sent an unexpected message: %.200q", b)
		}
		return handle(p.content)
	})
}
