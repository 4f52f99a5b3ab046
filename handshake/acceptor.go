package handshake

import (
	"io"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// An AcceptorConfig is how a relay treats the connections that it accepts. It
// may be shared by any number of Acceptors and must not change while they use
// it; the functions are then called concurrently.
type AcceptorConfig struct {
	Identity *crypto.Identity // the relay's; required
	Rand     io.Reader        // Rand makes challenges and nonces. If nil, crypto/rand is used.
	Features uint32           // sent in confirmations

	// AllowSecondary grants a secondary session to v2 clients that ask for one.
	AllowSecondary bool
	// AllowStandby grants a standby session, which is a kind of secondary one, to v2 clients that ask for one.
	AllowStandby bool
	// AllowWorkers makes a standby session a worker of a pool, if its client asks for that.
	AllowWorkers bool
	// RequestToken asks v2 clients that offer an access token for it. See [Acceptor.Token].
	RequestToken bool
	// RequireV2 refuses v1 clients.
	RequireV2 bool
	// AllowV1 reports whether a key may log in with v1. It should return false for a key that has ever
	// logged in with v2. It is called only after the key has been proved. Nil allows all keys.
	AllowV1 func(crypto.PublicKey) bool
	// AdmitRelay says whether to link with the relay that has this key, which the relay has claimed but
	// not yet proved. Nil refuses all relays.
	AdmitRelay func(crypto.PublicKey) bool
}

// A Peer is the client or relay that an Acceptor has authenticated.
type Peer struct {
	Key     crypto.PublicKey
	Role    Role // RoleClient or RoleDialler
	Version int  // 1 or 2. In v1, a hostile relay can pass on its client's proof and log in as that client

	// Secondary reports that the client was granted a secondary session.
	Secondary bool

	// Features of a relay that dialled, known when the handshake is done.
	Features uint32
}

// An Acceptor is the relay's side of a connection that it accepted.
//
// The caller first sends the Challenge. From a client, the Acceptor then receives an answer, and a
// token if it has asked for one. From another relay, it receives a challenge, an answer and a
// confirmation.
type Acceptor struct {
	cfg       *AcceptorConfig
	challenge challenge
	link      *exchange // our answer to the challenge of a relay; nil for a client
	peer      *Peer     // set when the peer's answer has been verified
	done      bool
	request   *tokenRequest // set while the client's token is awaited
	token     string
}

// NewAcceptor returns an Acceptor for one connection. It fails only if cfg.Rand fails.
func NewAcceptor(cfg *AcceptorConfig) (*Acceptor, error) {
	c, err := newNumbered(cfg.Rand)
	if err != nil {
		return nil, err
	}
	return &Acceptor{cfg: cfg, challenge: c}, nil
}

// Challenge returns the frame to send before any other.
func (a *Acceptor) Challenge() *frame.Brep { return a.challenge.frame(a.cfg.Identity.Public()) }

// Peer returns the authenticated peer. ok is true once Receive has returned the confirmation, so the
// caller can check the key before it sends that frame.
func (a *Acceptor) Peer() (p Peer, ok bool) {
	if a.peer == nil {
		return Peer{}, false
	}
	return *a.peer, true
}

// AwaitsToken reports whether the frame that Receive has returned is a token request. The reply to
// it may have up to MaxTokenFrame bytes.
func (a *Acceptor) AwaitsToken() bool { return a.request != nil }

// Token returns the access token that the Peer has presented in the handshake, or "".
func (a *Acceptor) Token() string { return a.token }

// Done reports whether the Acceptor expects no more frames. With a client, it is true as soon as
// [Acceptor.Peer] returns a peer.
func (a *Acceptor) Done() bool { return a.done }

// Receive takes a frame that came in and returns the one to send, or nil. Errors
// are of type *Error, and change nothing.
func (a *Acceptor) Receive(f *frame.Brep) (reply *frame.Brep, err error) {
	if err := checkTurn(f, a.done); err != nil {
		return nil, err
	}
	switch {
	case a.peer != nil:
		return nil, a.receiveConfirm(f)
	case a.request != nil:
		return a.receiveToken(f)
	case a.link != nil:
		return a.receiveDialler(f)
	case isChallenge(f):
		return a.receiveChallenge(f)
	case len(f.Payload) == challengeSize:
		return a.receiveV1(f)
	default:
		return a.receiveClient(f)
	}
}

// receiveClient takes the v2 answer of a client.
func (a *Acceptor) receiveClient(f *frame.Brep) (*frame.Brep, error) {
	x, err := openAnswer(f, a.cfg.Identity.Public(), a.challenge, RoleClient)
	if err != nil {
		return nil, err
	}
	if err := checkNumber(x.nonce, "client"); err != nil {
		return nil, err
	}
	if !a.cfg.RequestToken || f.Flags&frame.FlagLoginToken == 0 {
		return a.admitClient(x, f.Flags), nil
	}
	if a.request, err = newTokenRequest(x, f.Flags, a.cfg.Rand); err != nil {
		return nil, err
	}
	return a.request.frame(a.cfg.Identity), nil
}

// receiveToken takes a client's reply to our token request.
func (a *Acceptor) receiveToken(f *frame.Brep) (*frame.Brep, error) {
	r := a.request
	token, err := r.open(f)
	if err != nil {
		return nil, err
	}
	a.request, a.token = nil, token
	return a.admitClient(r.exchange, r.flags), nil
}

// admitClient ends the handshake with a v2 client whose answer had the given flags, and returns the
// confirmation.
func (a *Acceptor) admitClient(x *exchange, flags uint8) *frame.Brep {
	a.peer = &Peer{Key: x.client, Role: RoleClient, Version: 2}
	a.done = true
	features := a.cfg.Features
	if a.cfg.AllowSecondary && flags&frame.FlagLoginSecondary != 0 {
		a.peer.Secondary = true
		features |= FeatureSecondary
	}
	if a.cfg.AllowStandby && flags&frame.FlagLoginStandby != 0 {
		a.peer.Secondary = true
		features |= FeatureSecondary | FeatureStandby
		if a.cfg.AllowWorkers && flags&frame.FlagLoginWorker != 0 {
			features |= FeatureWorker
		}
	}
	return x.confirm(a.cfg.Identity, features)
}

// receiveV1 takes the v1 answer of a client.
func (a *Acceptor) receiveV1(f *frame.Brep) (*frame.Brep, error) {
	key := crypto.PublicKey(f.Sender)
	switch {
	case a.cfg.RequireV2:
		return nil, refuse(frame.CodeDenied, "v1 is not accepted here")
	case challenge(f.Payload) != a.challenge:
		return nil, refuse(frame.CodeNotAuthenticated, "the answer is to another challenge")
	case crypto.Verify(key, f.Payload, &f.Signature) != nil:
		return nil, refuse(frame.CodeBadSignature, "the answer is not signed by its sender")
	case a.cfg.AllowV1 != nil && !a.cfg.AllowV1(key):
		return nil, refuse(frame.CodeDenied, "v1 is not accepted from this key")
	}
	a.peer = &Peer{Key: key, Role: RoleClient, Version: 1}
	a.done = true
	return &frame.Brep{
		Type:    frame.TypeHandshake,
		Sender:  a.cfg.Identity.Public(),
		Payload: []byte{1},
	}, nil
}

// receiveChallenge takes the challenge by which a relay that dialled makes
// itself known, and answers it.
func (a *Acceptor) receiveChallenge(f *frame.Brep) (*frame.Brep, error) {
	c, err := openChallenge(f)
	if err != nil {
		return nil, err
	}
	relay := crypto.PublicKey(f.Sender)
	switch {
	case relay == a.cfg.Identity.Public():
		return nil, &Error{frame.CodeDenied, ErrSelf}
	case c == a.challenge:
		return nil, refuse(frame.CodeDenied, "our own challenge came back")
	}
	x, err := newExchange(a.cfg.Identity, a.cfg.Rand, relay, c, RoleAcceptor)
	if err != nil {
		return nil, err
	}
	if a.cfg.AdmitRelay == nil || !a.cfg.AdmitRelay(relay) {
		return nil, refuse(frame.CodeDenied, "no link with this relay")
	}
	if err := checkNumber(c, "relay"); err != nil {
		return nil, err
	}
	a.link = x
	return x.answer(a.cfg.Identity), nil
}

// receiveDialler takes the answer of a relay whose challenge we answered.
func (a *Acceptor) receiveDialler(f *frame.Brep) (*frame.Brep, error) {
	x, err := openAnswer(f, a.cfg.Identity.Public(), a.challenge, RoleDialler)
	if err != nil {
		return nil, err
	}
	if x.client != a.link.relay {
		return nil, refuse(frame.CodeNotAuthenticated, "challenge and answer of the relay have different keys")
	}
	a.peer = &Peer{Key: x.client, Role: RoleDialler, Version: 2}
	return x.confirm(a.cfg.Identity, a.cfg.Features), nil
}

// receiveConfirm takes the confirmation of a relay whose challenge we answered.
func (a *Acceptor) receiveConfirm(f *frame.Brep) error {
	features, err := a.link.openConfirm(f)
	if err != nil {
		return err
	}
	a.peer.Features = features
	a.done = true
	return nil
}
