package blind

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/transport"
)

// dial connects with the current token.
func (c *ClientConfig) dial(ctx context.Context) (_ transport.Conn, err error) {
	token := c.Token
	if c.TokenSource != nil {
		if token, err = c.TokenSource.Token(ctx); err != nil {
			return nil, fmt.Errorf("blind: cannot get a token: %w", err)
		}
	}
	if token != "" {
		ctx = transport.WithToken(ctx, token)
	}
	return c.Dial(ctx)
}

// temporaryReasons are not refusals, although older relays close with 1008 for them.
var temporaryReasons = []string{
	"idle timeout", "message takes too long", "not ready in time", "rate limit exceeded",
	"over the rate for too long", "too many control frames", "too many fragments",
}

// refusedForGood returns the error for Receive if err says that the relay would close the next
// connection too, and otherwise nil.
func refusedForGood(err error) error {
	if refused := keysRefused(err); refused != nil {
		return refused
	}
	closed, ok := errors.AsType[*transport.CloseError](err)
	if !ok || closed.Code != transport.ClosePolicy || slices.Contains(temporaryReasons, closed.Reason) {
		return nil
	}
	return fmt.Errorf("blind: %w: %w: %w; check ClientConfig.Token", transport.ErrRejected, transport.ErrUnauthorized, err)
}
