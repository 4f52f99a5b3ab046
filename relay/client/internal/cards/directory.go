package cards

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// idlePatience is how long a card lookup waits on an idle connection if there is a card to fall back on. busyPatience is
// how long it waits on a busy connection, where 8 MiB take 18 minutes at 64 kbit/s.
const (
	idlePatience = 10 * time.Second
	busyPatience = 20 * time.Minute
)

// A Directory looks up cards at the relay. It is safe for concurrent use.
type Directory struct {
	requests      *request.Table
	traffic       func() int64
	bytesInFlight func() int

	mu      sync.Mutex
	lookups map[crypto.PublicKey]*lookup // These lookups have no answer yet.
}

// NewDirectory returns a Directory. traffic counts the bytes that have moved on the current connection, and bytesInFlight
// returns the size of the messages that have no receipt yet. Both tell a busy connection from a stalled one.
func NewDirectory(requests *request.Table, traffic func() int64, bytesInFlight func() int) *Directory {
	return &Directory{
		requests:      requests,
		traffic:       traffic,
		bytesInFlight: bytesInFlight,
		lookups:       make(map[crypto.PublicKey]*lookup),
	}
}

// A lookup is a request for a card, which several calls can share. After the context of the call that began it
// has ended, the lookup continues for idlePatience, so that the next call can join it. Otherwise each of
// several overlapping letters with short deadlines would start a new lookup, and none of the letters would be sent.
type lookup struct {
	done   chan struct{} // done is closed when answer and err are set.
	answer *frame.Response
	err    error
}

// Online implements e2ee.Directory.
func (d *Directory) Online() bool { return d.requests.Online() }

// UntilStalled implements e2ee.Directory. On a slow connection, a request or its answer can wait for
// minutes behind large messages.
func (d *Directory) UntilStalled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, busyPatience)
	go func() {
		defer cancel()
		for busy := true; busy; {
			before, sending := d.traffic(), d.bytesInFlight() > 0
			if !retry.Sleep(ctx, idlePatience) {
				return
			}
			busy = d.requests.Online() && (sending || d.traffic() != before)
		}
	}()
	return ctx, cancel
}

// GetCard implements e2ee.Directory.
func (d *Directory) GetCard(ctx context.Context, who crypto.PublicKey) ([]byte, error) {
	r, err := d.lookUp(ctx, who)
	switch {
	case errors.Is(err, request.ErrLegacySession), errors.Is(err, request.Refusal(frame.CodeNotFound)):
		return nil, e2ee.ErrNoCard
	case err != nil:
		return nil, err
	}
	answer := parseCardAnswer(r)
	if answer.Legacy {
		return nil, e2ee.ErrLegacyRecipient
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

// TakesStoredFiles reports whether a receiver can assemble a file that was left at the relay. One
// that has never logged in there is assumed to.
func (d *Directory) TakesStoredFiles(ctx context.Context, to crypto.PublicKey) bool {
	r, err := d.requests.Do(ctx, request.Body("get_card", "key", to.String()))
	if err != nil {
		return errors.Is(err, request.Refusal(frame.CodeNotFound))
	}
	return parseCardAnswer(r).StoredFiles
}

// IsLegacy reports whether the relay knows that a contact uses only handshake v1.
func (d *Directory) IsLegacy(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	r, err := d.lookUp(ctx, contact)
	switch {
	case errors.Is(err, request.ErrLegacySession), errors.Is(err, request.Refusal(frame.CodeNotFound)):
		return false, nil
	case err != nil:
		return false, err
	}
	return parseCardAnswer(r).Legacy, nil
}

// IsUnknown reports whether the relay has neither a card of a contact nor a record of it as a user of handshake v1.
func (d *Directory) IsUnknown(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	_, err := d.lookUp(ctx, contact)
	switch {
	case errors.Is(err, request.Refusal(frame.CodeNotFound)):
		return true, nil
	case errors.Is(err, request.ErrLegacySession):
		return false, nil
	}
	return false, err
}

// lookUp asks for a contact's card or, if it has none, whether it uses only handshake v1.
func (d *Directory) lookUp(ctx context.Context, contact crypto.PublicKey) (*frame.Response, error) {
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

func (d *Directory) joinLookup(ctx context.Context, contact crypto.PublicKey) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lookups[contact]; l != nil {
		return l
	}
	l := &lookup{done: make(chan struct{})}
	d.lookups[contact] = l
	go func() {
		lasting, cancel := context.WithCancel(context.Background())
		defer cancel()
		stop := context.AfterFunc(ctx, func() { time.AfterFunc(idlePatience, cancel) })
		defer stop()
		l.answer, l.err = d.requests.Do(lasting, withText(`{"t":"get_card","legacy":true,"key":`, contact.String()))
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.lookups, contact)
		close(l.done)
	}()
	return l
}

// IsKnownLegacy is like IsLegacy, but returns false if the client is offline or the lookup fails.
func (d *Directory) IsKnownLegacy(ctx context.Context, contact crypto.PublicKey) bool {
	if !d.Online() {
		return false
	}
	isLegacy, _ := d.IsLegacy(ctx, contact)
	return isLegacy
}
