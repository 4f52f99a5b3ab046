package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// patience is how long a card lookup waits on an idle connection if there is a card to fall back
// on, and maxPatience how long on a busy one: 8 MiB take 18 minutes at 64 kbit/s.
const (
	patience    = 10 * time.Second
	maxPatience = 20 * time.Minute
)

// A cardDirectory looks up cards at the relay.
type cardDirectory struct {
	requests *request.Table
	out      *outbox.Outbox
	traffic  func() int64 // bytes moved on the current connection
}

// Online implements e2ee.Directory.
func (d *cardDirectory) Online() bool { return d.requests.Online() }

// UntilStalled implements e2ee.Directory. On a slow link, a request or its answer can wait for
// minutes behind large messages.
func (d *cardDirectory) UntilStalled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, maxPatience)
	go func() {
		defer cancel()
		for busy := true; busy; {
			before, sending := d.traffic(), d.out.BytesInFlight() > 0
			select {
			case <-time.After(patience):
			case <-ctx.Done():
				return
			}
			busy = d.requests.Online() && (sending || d.traffic() != before)
		}
	}()
	return ctx, cancel
}

// GetCard implements e2ee.Directory.
func (d *cardDirectory) GetCard(ctx context.Context, who crypto.PublicKey) ([]byte, error) {
	answer, err := d.lookUp(ctx, who)
	switch {
	case errors.Is(err, ErrLegacySession), isRefused(err, frame.CodeNotFound):
		return nil, e2ee.ErrNoCard
	case err != nil:
		return nil, err
	case saysLegacy(answer):
		return nil, ErrLegacyRecipient
	}
	card, err := base64.StdEncoding.DecodeString(answer.Text("card"))
	if err != nil {
		return nil, nil // the caller rejects it as malformed
	}
	return card, nil
}

// takesStoredFiles reports whether a receiver can assemble a file that was left at the relay. One
// that has never logged in there is assumed to.
func (d *cardDirectory) takesStoredFiles(ctx context.Context, to crypto.PublicKey) bool {
	r, err := d.requests.Do(ctx, request.Body("get_card", "key", to.String()))
	if err != nil {
		return isRefused(err, frame.CodeNotFound)
	}
	var answer struct {
		StoredFiles bool `json:"stored_files"`
	}
	return json.Unmarshal(r.Payload, &answer) == nil && answer.StoredFiles
}

// isLegacy implements Client.IsLegacy.
func (d *cardDirectory) isLegacy(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	r, err := d.lookUp(ctx, contact)
	switch {
	case errors.Is(err, ErrLegacySession), isRefused(err, frame.CodeNotFound):
		return false, nil
	case err != nil:
		return false, err
	}
	return saysLegacy(r), nil
}

// lookUp asks for a contact's card or, if it has none, whether it uses only handshake v1.
func (d *cardDirectory) lookUp(ctx context.Context, contact crypto.PublicKey) (*frame.Response, error) {
	return d.requests.Do(ctx, withText(`{"t":"get_card","legacy":true,"key":`, contact.String()))
}

func saysLegacy(r *frame.Response) bool {
	var answer struct{ Legacy bool }
	return json.Unmarshal(r.Payload, &answer) == nil && answer.Legacy
}

// isKnownLegacy is isLegacy, but returns false if the relay does not say.
func (d *cardDirectory) isKnownLegacy(ctx context.Context, contact crypto.PublicKey) bool {
	if !d.Online() {
		return false
	}
	isLegacy, _ := d.isLegacy(ctx, contact)
	return isLegacy
}
