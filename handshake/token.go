package handshake

import (
	"crypto/ecdh"
	"crypto/hpke"
	"fmt"
	"io"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A client that has an access token says so with a flag of its answer. A relay that wants the token
// then inserts one exchange before its confirmation (spec brep.md, "Presenting a token"):
//
//	token request  03 ‖ E 32, a new X25519 key; sender K_r; signature over the context
//	token          04 ‖ enc 32 ‖ ciphertext; HPKE to E with the context as info; signature zero
//	context        label.HandshakeToken ‖ challenge ‖ nonce ‖ client key ‖ K_r ‖ E
const (
	kindTokenRequest = 3
	kindToken        = 4

	tokenRequestSize = 1 + 32
	tokenOverhead    = 1 + 32 + 16
)

// MaxToken is the size in bytes of the longest token that the handshake carries.
const MaxToken = 8 << 10

// MaxTokenFrame is the size of the frame with such a token, header included.
const MaxTokenFrame = frame.BrepHeaderSize + tokenOverhead + MaxToken

func tokenKEM() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }

func (x *exchange) tokenContext(key []byte) []byte {
	return slices.Concat([]byte(label.HandshakeToken), x.challenge[:], x.nonce[:], x.client[:], x.relay[:], key)
}

// A tokenRequest is the relay's state while it waits for a client's token.
type tokenRequest struct {
	exchange *exchange
	flags    uint8 // flags are the login options in the client's answer.
	key      hpke.PrivateKey
}

func newTokenRequest(x *exchange, flags uint8, random io.Reader) (*tokenRequest, error) {
	seed, err := newRandom(random)
	if err != nil {
		return nil, err
	}
	key, err := tokenKEM().DeriveKeyPair(seed[:])
	if err != nil {
		return nil, &Error{frame.CodeInternal, err}
	}
	return &tokenRequest{x, flags, key}, nil
}

// frame returns the request, signed by the relay.
func (r *tokenRequest) frame(relay *crypto.Identity) *frame.Brep {
	key := r.key.PublicKey().Bytes()
	return &frame.Brep{
		Type:      frame.TypeHandshake,
		Sender:    r.exchange.relay,
		Signature: relay.Sign(r.exchange.tokenContext(key)),
		Payload:   append([]byte{kindTokenRequest}, key...),
	}
}

// open returns the token in the client's reply.
func (r *tokenRequest) open(f *frame.Brep) (string, error) {
	if n := len(f.Payload) - tokenOverhead; n < 1 || n > MaxToken || f.Payload[0] != kindToken {
		return "", refuse(frame.CodeMalformed, "the reply to the token request is not a token")
	}
	info := r.exchange.tokenContext(r.key.PublicKey().Bytes())
	token, err := hpke.Open(r.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, f.Payload[1:])
	if err != nil {
		return "", refuse(frame.CodeMalformed, "the token was not encrypted for this login")
	}
	return string(token), nil
}

func isTokenRequest(f *frame.Brep) bool {
	return len(f.Payload) == tokenRequestSize && f.Payload[0] == kindTokenRequest
}

// sealToken verifies the relay's request and returns the reply to it.
func (x *exchange) sealToken(request *frame.Brep, token string) (*frame.Brep, error) {
	info := x.tokenContext(request.Payload[1:])
	switch {
	case crypto.PublicKey(request.Sender) != x.relay || crypto.Verify(x.relay, info, &request.Signature) != nil:
		return nil, refuse(frame.CodeBadSignature, "the token request is not signed by the relay")
	case len(token) > MaxToken:
		return nil, refuse(frame.CodeTooLarge, fmt.Sprintf("the token has %d bytes, and the limit is %d", len(token), MaxToken))
	}
	var sealed []byte
	key, err := tokenKEM().NewPublicKey(request.Payload[1:])
	if err == nil {
		sealed, err = hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, []byte(token))
	}
	if err != nil {
		return nil, refuse(frame.CodeDenied, "the token request has a weak key")
	}
	return &frame.Brep{Type: frame.TypeHandshake, Sender: x.client, Payload: append([]byte{kindToken}, sealed...)}, nil
}
