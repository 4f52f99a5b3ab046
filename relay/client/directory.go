package client

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

// patience is how long a card lookup waits on an idle connection if there is a key to fall back
// on, and maxPatience how long on a busy one: 8 MiB take 18 minutes at 64 kbit/s.
const (
	patience    = 10 * time.Second
	maxPatience = 20 * time.Minute
)

// A cardDirectory looks up cards at the relay.
type cardDirectory struct{ c *Client }

// Online implements e2ee.Directory.
func (d cardDirectory) Online() bool { return d.c.isOnline() }

// UntilStalled implements e2ee.Directory. On a slow link, a request or its answer can wait for
// minutes behind large messages.
func (d cardDirectory) UntilStalled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, maxPatience)
	go func() {
		defer cancel()
		for busy := true; busy; {
			before, sending := d.c.connector.traffic(), d.c.out.isSending()
			select {
			case <-time.After(patience):
			case <-ctx.Done():
				return
			}
			busy = d.c.isOnline() && (sending || d.c.connector.traffic() != before)
		}
	}()
	return ctx, cancel
}

// GetCard implements e2ee.Directory.
func (d cardDirectory) GetCard(ctx context.Context, who crypto.PublicKey) ([]byte, error) {
	answer, err := d.c.request(ctx, withText(`{"t":"get_card","key":`, hex.EncodeToString(who[:])))
	switch {
	case errors.Is(err, ErrLegacySession), isRefused(err, frame.CodeNotFound), isRefused(err, frame.CodeUnknownVerb):
		return nil, e2ee.ErrNoCard
	case err != nil:
		return nil, err
	}
	card, err := base64.StdEncoding.DecodeString(answer.Text("card"))
	if err != nil {
		return nil, nil // the caller rejects it as malformed
	}
	return card, nil
}
