package transport

import (
	"context"
	"errors"
)

type tokenContext struct{}

// WithToken returns a context that makes a [Dialer] present a credential when it connects,
// if the medium supports that. Package ws sends it as "Authorization: Bearer".
func WithToken(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, tokenContext{}, token)
}

// TokenOf returns the credential set by WithToken, or "".
func TokenOf(ctx context.Context) string {
	token, _ := ctx.Value(tokenContext{}).(string)
	return token
}

// A TokenSource supplies a client with access tokens that expire. It must be safe for concurrent use.
type TokenSource interface {
	// Token returns a token that is valid now. It is called often, so it should cache its result.
	// The error is reported to users, and must not contain a token.
	Token(ctx context.Context) (string, error)
}

// TokenFunc makes a [TokenSource] of a function.
type TokenFunc func(ctx context.Context) (string, error)

// Token calls f.
func (f TokenFunc) Token(ctx context.Context) (string, error) { return f(ctx) }

// ErrUnauthorized is wrapped, together with [ErrRejected], in errors that report missing or wrong
// credentials, such as the HTTP statuses 401 and 403 in answer to a [Dialer].
var ErrUnauthorized = errors.New("not authorized")
