package client

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// patience is how long a card lookup waits on an idle connection if there is a card to fall back on. maxPatience is
// how long it waits on a busy connection, where 8 MiB take 18 minutes at 64 kbit/s.
const (
	patience    = 10 * time.Second
	maxPatience = 20 * time.Minute
)

// A cardDirectory looks up cards at the relay.
type cardDirectory struct {
	requests *request.Table
	out      *outbox.Outbox
	traffic  func() int64 // bytes moved on the current connection

	mu      sync.Mutex
	lookups map[crypto.PublicKey]*cardLookup // the lookups that have no answer yet
}

// A cardLookup is a request for a card, which several calls can share. After the context of the call that began it
// has ended, the lookup continues for the duration patience, so that the next call can join it. Otherwise each of
// several overlapping letters with short deadlines would start a new lookup, and none of the letters would be sent.
type cardLookup struct {
	done   chan struct{} // closed when answer and err are set
	answer *frame.Response
	err    error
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
	r, err := d.lookUp(ctx, who)
	switch {
	case errors.Is(err, ErrLegacySession), isRefused(err, frame.CodeNotFound):
		return nil, e2ee.ErrNoCard
	case err != nil:
		return nil, err
	}
	answer := parseCardAnswer(r)
	if answer.Legacy {
		return nil, ErrLegacyRecipient
	}
	return answer.Card, nil
}

// A cardAnswer is the relay's answer to get_card.
type cardAnswer struct {
	Card        []byte `json:"card"`
	StoredFiles bool   `json:"stored_files"`
	Legacy      bool   `json:"legacy"`
}

// parseCardAnswer returns the zero value for a malformed answer. Callers reject the zero value, because it has no card.
func parseCardAnswer(r *frame.Response) (answer cardAnswer) {
	if json.Unmarshal(r.Payload, &answer) != nil {
		return cardAnswer{}
	}
	return answer
}

// takesStoredFiles reports whether a receiver can assemble a file that was left at the relay. One
// that has never logged in there is assumed to.
func (d *cardDirectory) takesStoredFiles(ctx context.Context, to crypto.PublicKey) bool {
	r, err := d.requests.Do(ctx, request.Body("get_card", "key", to.String()))
	if err != nil {
		return isRefused(err, frame.CodeNotFound)
	}
	return parseCardAnswer(r).StoredFiles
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
	return parseCardAnswer(r).Legacy, nil
}

// lookUp asks for a contact's card or, if it has none, whether it uses only handshake v1.
func (d *cardDirectory) lookUp(ctx context.Context, contact crypto.PublicKey) (*frame.Response, error) {
	for ctx.Err() == nil {
		l := d.joinLookup(ctx, contact)
		select {
		case <-l.done:
			if l.err != context.Canceled {
				return l.answer, l.err
			}
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (d *cardDirectory) joinLookup(ctx context.Context, contact crypto.PublicKey) *cardLookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lookups[contact]; l != nil {
		return l
	}
	l := &cardLookup{done: make(chan struct{})}
	d.lookups[contact] = l
	go func() {
		lasting, cancel := context.WithCancel(context.Background())
		defer cancel()
		stop := context.AfterFunc(ctx, func() { time.AfterFunc(patience, cancel) })
		defer stop()
		l.answer, l.err = d.requests.Do(lasting, withText(`{"t":"get_card","legacy":true,"key":`, contact.String()))
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.lookups, contact)
		close(l.done)
	}()
	return l
}

// isKnownLegacy is like isLegacy, but returns false if the client is offline or the lookup fails.
func (d *cardDirectory) isKnownLegacy(ctx context.Context, contact crypto.PublicKey) bool {
	if !d.Online() {
		return false
	}
	isLegacy, _ := d.isLegacy(ctx, contact)
	return isLegacy
}
