package mailbox

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// requestKey is the context key for the *relay.Request of an HTTP request.
type requestKey struct{}

// connect asks the server's Policy.Connect about r, and returns r with its relay.Request.
func (h *handler) connect(r *http.Request, remote net.Addr) (*http.Request, error) {
	if remote == nil {
		remote = &net.UnixAddr{Net: "unix", Name: r.RemoteAddr} // a policy may assume an address
	}
	request, err := h.srv.BeginRequest(r.Context(), Dialect{}, remote, func(key any) any { return requestValue(r, key) })
	if err != nil {
		return nil, hookRefusal(r.Context(), err)
	}
	return r.WithContext(context.WithValue(r.Context(), requestKey{}, request)), nil
}

func requestOf(ctx context.Context) *relay.Request { return ctx.Value(requestKey{}).(*relay.Request) }

// authorize checks that the key that has signed a request may use the mailbox now.
func (h *handler) authorize(ctx context.Context, key crypto.PublicKey) error {
	if err := requestOf(ctx).Authenticate(ctx, address(key)); err != nil {
		return hookRefusal(ctx, err)
	}
	return h.checkContact(ctx, key, errContact)
}

// authorizeKeyRequest checks a request for the relay's key. A private relay wants a token, or a signature.
// That covers zeros in place of the key that the client does not know yet, so it is good for nothing else.
func (h *handler) authorizeKeyRequest(r *http.Request) error {
	ctx := r.Context()
	err := requestOf(ctx).Authenticate(ctx, relay.Address{})
	switch {
	case err == nil:
		return nil
	case !signedHere(r):
		return hookRefusal(ctx, err)
	}
	p, err := parseHeader(r, nil, new(crypto.PublicKey))
	if err != nil {
		return err
	}
	return h.check(ctx, p)
}

// hookRefusal returns the response for an error of a relay.Request.
func hookRefusal(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return failed(ctx.Err())
	}
	refusal := relay.AsRefusal(err)
	return policyRefusal(refusal.Code, refusal.Reason, refusal.Err)
}

// requestValue answers the same keys as a WebSocket connection, so that one policy serves both.
func requestValue(r *http.Request, key any) any {
	switch key {
	case httpconn.RequestKey:
		return httpconn.Summary(r)
	case httpconn.TLSKey:
		if r.TLS != nil {
			return r.TLS
		}
	case transport.ContextKey:
		return r.Context()
	case transport.TokenKey:
		if token := httpconn.Token(r); token != "" {
			return token
		}
	}
	return nil
}

// policyRefusal returns the response for a refusal that may have come from the policy.
func policyRefusal(code relay.Code, reason string, cause error) *refusal {
	var r *refusal
	switch code {
	case relay.CodeNotAuthenticated, relay.CodeBadSignature:
		r = refuse(http.StatusUnauthorized, code.String())
	case relay.CodeTooLarge:
		r = refuse(http.StatusRequestEntityTooLarge, code.String())
	case relay.CodeRateLimited:
		r = later(http.StatusTooManyRequests, "too many requests", time.Second)
	default:
		if r = refusalOf(code); r.err != nil {
			r.err = errors.Join(r.err, cause)
		}
	}
	if reason != "" {
		r.sentence = reason
	}
	return r
}
