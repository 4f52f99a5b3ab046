// Package webhook tells an HTTP server when mail waits for a recipient who is not connected. Set
// [Sender.Wake] as node.Config.Wake or relay.Server.Wake. docs/wake.md describes the requests.
package webhook

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/label"
	"github.com/sotto-relay/sotto/internal/outbound"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay"
)

const (
	attempts       = 5
	attemptTimeout = 10 * time.Second

	// The pauses double, and have no jitter, so that the attempts always outlast a restart of the server.
	firstPause = 2 * time.Second
)

// A Sender posts to one URL. It is safe for concurrent use.
type Sender struct {
	endpoint *outbound.Endpoint
	identity *crypto.Identity
}

// New returns a Sender for an http or https URL, which signs its requests with the relay's identity.
func New(url string, identity *crypto.Identity) (*Sender, error) {
	if identity == nil {
		return nil, errors.New("webhook: the relay's identity is required")
	}
	endpoint, err := outbound.New(url, attemptTimeout)
	if err != nil {
		return nil, fmt.Errorf("webhook: invalid URL: %w", err)
	}
	return &Sender{endpoint, identity}, nil
}

// event is the body of a request.
type event struct {
	Type      string `json:"type"`
	Relay     string `json:"relay"`
	Dialect   string `json:"dialect"`
	Recipient string `json:"recipient"`
}

func (s *Sender) newEvent(a relay.Address) event {
	e := event{Type: "mail.waiting", Relay: s.identity.Public().String(), Recipient: hex.EncodeToString([]byte(a.Name))}
	switch a.Realm {
	case relay.RealmBrep:
		e.Dialect = "brep"
	case relay.RealmMailbox:
		e.Dialect = "mailbox"
	case relay.RealmJSON:
		e.Dialect, e.Recipient = "json", a.Name
	default:
		e.Dialect = "realm " + strconv.Itoa(int(a.Realm))
	}
	return e
}

// Wake posts the recipient's address. It makes up to five attempts, unless the server's answer says that
// another would not help, and returns the last error. Errors contain only the host of the URL.
func (s *Sender) Wake(ctx context.Context, recipient relay.Address) error {
	body, err := json.Marshal(s.newEvent(recipient))
	if err != nil {
		return err
	}
	id := label.Webhook + rand.Text()
	for attempt := 1; ; attempt++ {
		err := s.post(ctx, id, body)
		if err == nil {
			return nil
		}
		status, answered := errors.AsType[*outbound.StatusError](err)
		if answered && !status.IsTemporary() || attempt == attempts || !retry.Sleep(ctx, firstPause<<(attempt-1)) {
			return fmt.Errorf("webhook at %s, attempt %d: %w", s.endpoint.Host(), attempt, err)
		}
	}
}

// post signs as the Standard Webhooks specification does with Ed25519.
func (s *Sender) post(ctx context.Context, id string, body []byte) error {
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	signature := s.identity.Sign(append([]byte(id+"."+timestamp+"."), body...))
	response, err := s.endpoint.Do(ctx, http.MethodPost, http.Header{
		"Content-Type":      {"application/json"},
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {timestamp},
		"Webhook-Signature": {"v1a," + base64.StdEncoding.EncodeToString(signature[:])},
	}, body)
	if err != nil {
		return err
	}
	_, _ = io.CopyN(io.Discard, response, 4<<10) // so that the connection can be used again
	_ = response.Close()
	return nil
}
