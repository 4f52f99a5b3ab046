package peering

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// An outgoing is one attempt to link with a relay. It is the dialect of the connection until the
// handshake is over.
type outgoing struct {
	Dialect
	dialer     *Dialer
	address    string
	expect     *crypto.PublicKey // nil accepts any relay
	onDemand   bool
	keyless    bool // the operator named the address without a key
	introduced bool // the address is from an Introducer
	linked     bool // the handshake succeeded; read after the connection has ended
}

// NewSession sends our challenge.
func (o *outgoing) NewSession(p *relay.Port) (relay.Session, error) {
	cfg := &handshake.DiallerConfig{Identity: o.dialer.cfg.Identity, Expect: o.expect}
	if o.dialer.cfg.Durable {
		cfg.Features = handshake.FeatureDurable
	}
	state, err := handshake.NewDialler(cfg)
	if err != nil {
		return nil, err
	}
	p.Reply(transport.Binary, state.Challenge().Append(nil))
	return &handshakeSession{attempt: o, port: p, state: state}, nil
}

// A handshakeSession runs the handshake with a relay that we dialled.
type handshakeSession struct {
	attempt    *outgoing
	port       *relay.Port
	state      *handshake.Dialler
	challenged bool // the first frame has come
}

func (h *handshakeSession) Receive(_ context.Context, k transport.Kind, msg []byte) error {
	f, err := frame.DecodeBrep(msg)
	if err != nil || k != transport.Binary {
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	}
	answer, err := h.state.Receive(&f)
	var he *handshake.Error
	if errors.As(err, &he) {
		return &relay.Refusal{Code: relay.Code(he.Code), Err: err}
	}
	if err != nil {
		return err
	}
	o, d := h.attempt, h.attempt.dialer
	if o.keyless && !h.challenged {
		d.exec.Lock()
		d.admission.keyless[o.address].presented = f.Sender
		d.exec.Unlock()
	}
	h.challenged = true
	if answer != nil {
		h.port.Reply(transport.Binary, answer.Append(nil))
	}
	peer, done := h.state.Relay()
	if !done {
		return nil
	}
	d.exec.Lock()
	defer d.exec.Unlock()
	err = d.establish(h.port, peer.Key, peer.Features, o)
	o.linked = err == nil
	return err
}

func (*handshakeSession) Close(error) {}
