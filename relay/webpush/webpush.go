// Package webpush lets a relay send Web Push notifications (RFC 8030, 8291 and 8292) to browsers and to
// UnifiedPush apps:
//
//	config.Push, err = webpush.New(config.Identity, webpush.Options{Contact: "mailto:ops@example.org"})
//
// A push carries the message as its author has sealed it. See docs/notifications.md.
package webpush

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/brepletter"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// Options configure a relay's pushes.
type Options struct {
	// Contact is a mailto: or https: URL at which push services can reach the operator. It is required.
	// Apple's service refuses one whose host is not public, and the server then logs a warning.
	Contact string

	// Allow lists endpoints, as HOST:PORT, that may have any address and may use http. All others need
	// https, port 443 and a public address.
	Allow []string
}

const (
	requestTimeout = 10 * time.Second
	defaultTitle   = "New message"
)

type sender struct {
	brepletter.Reader // tells the core which stored messages cause pushes

	vapid     *vapid
	guard     *guard
	transport *http.Transport

	isContactPublic bool
}

// New returns the value for the field Push of a relay.Server or a node.Config. Its VAPID key is derived from
// the relay's identity.
func New(identity *crypto.Identity, o Options) (relay.Pusher, error) {
	if identity == nil {
		return nil, errors.New("webpush: the relay's identity is required")
	}
	contact, host, err := parseContact(o.Contact)
	if err != nil {
		return nil, fmt.Errorf("webpush: %w", err)
	}
	v, err := newVAPID(identity, contact)
	if err != nil {
		return nil, fmt.Errorf("webpush: %w", err)
	}
	g, err := newGuard(o.Allow)
	if err != nil {
		return nil, fmt.Errorf("webpush: %w", err)
	}
	transport := &http.Transport{ // without a proxy, which the guard could not see through
		DialContext: g.dialContext, ForceAttemptHTTP2: true, TLSHandshakeTimeout: requestTimeout, DisableCompression: true,
		MaxIdleConns: 64, MaxIdleConnsPerHost: 48, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: 16 << 10,
		HTTP2: &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: requestTimeout}, // to notice a dead connection
	}
	return &sender{vapid: v, guard: g, transport: transport, isContactPublic: isPublic(host)}, nil
}

// Warning implements push.Warner.
func (s *sender) Warning() string {
	if s.isContactPublic {
		return ""
	}
	return "Apple's push service refuses a contact whose host is not public, so Safari gets no notifications; " +
		"give --push-contact, or webpush.Options.Contact, an address at a domain of yours, in ASCII"
}

func (s *sender) PublicKey() string { return s.vapid.publicKey }

// CloseIdleConnections is called when a server stops.
func (s *sender) CloseIdleConnections() { s.transport.CloseIdleConnections() }

func (s *sender) Check(sub *push.Subscription) error {
	if _, err := ecdh.P256().NewPublicKey(sub.P256DH); err != nil {
		return errors.New("p256dh must be an uncompressed P-256 point")
	}
	if sub.URL != "" && parseWebURL(sub.URL) == nil {
		return errors.New("url must be an http or https URL")
	}
	endpoint := parseWebURL(sub.Endpoint)
	if endpoint == nil {
		return errors.New("endpoint must be an https URL without a user name")
	}
	return s.guard.check(endpoint)
}

func parseWebURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.User != nil {
		return nil
	}
	return u
}

func (s *sender) Send(ctx context.Context, sub *push.Subscription, to push.Key, m *push.Message, count int) error {
	if err := s.Check(sub); err != nil { // the operator may have withdrawn an exception
		return &push.Refusal{Err: err}
	}
	receiver, _ := ecdh.P256().NewPublicKey(sub.P256DH)
	body, err := pushwire.Encrypt(receiver, sub.Auth, plaintext(sub, to, m, count))
	if err != nil {
		return err
	}
	u := parseWebURL(sub.Endpoint)
	authorization, err := s.vapid.authorization(u, time.Now())
	if err != nil {
		return err
	}
	endpoint := httpconn.NewEndpointWith(u, requestTimeout, s.transport)
	response, err := endpoint.Send(ctx, http.MethodPost, requestHeader(u, authorization), body)
	if errors.Is(err, push.ErrForbidden) {
		return &push.Refusal{Err: err}
	} else if err != nil {
		return err
	}
	defer response.Body.Close()
	return readAnswer(u, response)
}

// plaintext leaves out the frame if it does not fit. The rest always does.
func plaintext(sub *push.Subscription, to push.Key, m *push.Message, count int) []byte {
	tag := sha256.Sum256(slices.Concat(m.From[:], m.ID[:]))
	p := pushwire.Push{WebPush: 8030, Mutable: true, Notification: pushwire.Notification{
		Title: sub.Title, Navigate: sub.URL, Tag: tag[:12], Mutable: true,
		Data: pushwire.Data{
			Version: 1, To: hex.EncodeToString(to[:]), From: hex.EncodeToString(m.From[:]), Log: hex.EncodeToString(m.Log),
			Count: count, Frame: m.Frame,
		},
	}}
	if sub.Title == "" {
		p.Notification.Title = defaultTitle
	}
	for {
		var b bytes.Buffer
		encoder := json.NewEncoder(&b)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(p) // all its fields can be encoded
		if b.Len() <= pushwire.MaxPlaintext || p.Notification.Data.Frame == nil {
			return b.Bytes()
		}
		p.Notification.Data.Frame = nil
	}
}
