package jsonmsg

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A registration is a peer's request for an address and, once complete, the identity of its
// session.
type registration struct {
	addr  string
	key   crypto.X25519Key
	keyed bool   // there is a key
	token string // for the policy

	complete bool // it has taken effect, including any binding
	owner    bool // the address is known to be bound to key
	stranger bool // only its proof can admit it, and its name has not been checked
	doubtful bool // it may be spoofed, and so must not bind the name

	// secret is the expected answer to the challenge, or nil if no proof was requested.
	secret []byte
}

// alias says whether the address is a name that is bound to a key.
func (r *registration) alias() bool { return r.keyed && !crypto.IsAddress(r.addr) }

// strength returns the relay.Claim.Strength of r.
func (r *registration) strength() uint8 {
	switch {
	case r.secret != nil:
		return 2
	case r.owner:
		return 1
	}
	return 0
}

// credentials returns what r presents. Its key counts from the challenge on, since nothing is done with r
// until that has been answered.
func (r *registration) credentials() relay.Credentials {
	c := relay.Credentials{Address: address(r.addr), Token: r.token}
	if r.secret != nil {
		c.X25519Key = r.key
		c.X25519Key[31] &= 0x7f // X25519 ignores this bit, so setting it must not evade a ban
	}
	return c
}

// register takes a registration. One that is refused changes nothing.
func (s *session) register(ctx context.Context, w *work) error {
	r, err := w.registration(s.dialect.NameBytes)
	if errors.Is(err, errInvalidAddr) && len(w.in.Text(w.in.Get("addr"))) > s.dialect.NameBytes {
		s.port.Limited("NameBytes")
	}
	if err != nil {
		return err
	}
	prove, err := w.flag("prove")
	if err != nil {
		return err
	}
	mayProve := r.keyed && s.dialect.Identity != nil && s.datagram == nil
	// A stranger to a private relay is told nothing about names, and changes nothing. It may still become a
	// member by proving its key.
	if err := s.port.CheckCredentials(r.credentials()); err != nil {
		if r.stranger = mayProve && (prove || s.dialect.RequireProof); r.stranger {
			return s.challenge(w, r)
		}
		return err
	}
	if err := s.mayHave(ctx, r); err != nil {
		return err
	}
	required, err := s.needsProof(ctx, r)
	switch {
	case err != nil:
		return err
	case mayProve && (required || prove):
		return s.challenge(w, r)
	case required:
		return errProof // there are no proofs here
	}
	if s.datagram != nil {
		return s.registerDatagram(ctx, r)
	}
	if err := s.complete(ctx, r); err != nil {
		return err
	}
	s.forget() // what waited for a proof
	return nil
}

// registration parses a register message. The result does not alias the message.
func (w *work) registration(nameBytes int) (*registration, error) {
	r := new(registration)
	addr, err := w.opaque("addr")
	if err != nil {
		return nil, err
	}
	pubkey, err := w.opaque("pubkey")
	if err != nil {
		return nil, err
	}
	token, err := w.opaque("auth")
	if err != nil {
		return nil, err
	}
	r.addr, r.token = string(w.in.Text(addr)), string(w.in.Text(token))
	if pubkey != nil {
		r.keyed = true
		if r.key, err = crypto.ParseX25519Key(borrow(w.in.Text(pubkey))); err != nil {
			return nil, errInvalidPubkey
		}
	}
	switch {
	case addr != nil && !frame.IsName(r.addr, nameBytes):
		return nil, errInvalidAddr
	case addr == nil && !r.keyed:
		return nil, errNeither
	case addr == nil:
		r.addr = r.key.Address()
	case crypto.IsAddress(r.addr) && (!r.keyed || r.key.Address() != r.addr):
		return nil, errNeedsKey
	}
	return r, nil
}

// complete records the binding and proof of r and claims its address.
func (s *session) complete(ctx context.Context, r *registration) error {
	undo, err := s.record(ctx, r)
	if err != nil {
		return err
	}
	c := s.claim(ctx, r)
	if s.datagram == nil { // otherwise it was confirmed together with the token
		c.Confirm = func(queued int) { s.reply(frame.AppendRegistered(nil, r.addr, "", queued)) }
	}
	switch err := s.port.Claim(c); {
	case errors.Is(err, relay.ErrOutranked):
		// The owner has registered since r was checked, and relies on the binding.
		if r.keyed && !r.doubtful {
			return errProof
		}
		return errBound
	case err == errBound, err == errProof:
		return err // from recheck: the binding is the owner's now
	case err != nil:
		undo()
		return err
	}
	s.became(r)
	return nil
}

// claim returns the claim for what r says. It counts as of now, whenever the
// connection began.
func (s *session) claim(ctx context.Context, r *registration) relay.Claim {
	return relay.Claim{
		Address: address(r.addr), Kind: transport.Text, Token: r.token, X25519Key: r.credentials().X25519Key,
		InUse: s.dialect.InUse, Latest: true, Strength: r.strength(),
		Recheck: func() error { return s.recheck(ctx, *r) },
	}
}

// recheck refuses r if its name has been bound, or its key proven, since it was first checked.
func (s *session) recheck(ctx context.Context, r registration) error {
	if err := s.mayHave(ctx, &r); err != nil {
		return err
	}
	required, err := s.needsProof(ctx, &r)
	if required && r.secret == nil {
		return errProof
	}
	return err
}

// became notes who the session is.
func (s *session) became(r *registration) {
	if s.daily != nil {
		s.daily()
		s.daily = nil
	}
	r.token, r.complete = "", true
	s.own = r
	s.useNames()
}

// forget drops a registration that waits for something.
func (s *session) forget() {
	s.pending = nil
	if s.late != nil {
		s.late()
		s.late = nil
	}
}
