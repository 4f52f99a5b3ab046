package blind

import (
	"context"
	"errors"
	"fmt"
	"time"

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

// admissionTime is how long after connecting a close may still be the relay's verdict on the token.
const admissionTime = 30 * time.Second

// refusedForGood returns the error for Receive if the connection that began at the given time ended
// with err, and the relay would close the next one too. Otherwise it returns nil.
//
// A refusal has the same close code as a kick, after which a client may return. So only the second
// new connection in a row that is closed in this way counts as refused.
func (c *Client) refusedForGood(err error, began time.Time) error {
	if refused := keysRefused(err); refused != nil {
		return refused
	}
	closed, ok := errors.AsType[*transport.CloseError](err)
	again := c.turnedAway
	c.turnedAway = ok && closed.Code == transport.ClosePolicy && time.Since(began) < admissionTime
	if !again || !c.turnedAway {
		return nil
	}
	return fmt.Errorf("blind: %w: %w: %w; check ClientConfig.Token", transport.ErrRejected, transport.ErrUnauthorized, err)
}
