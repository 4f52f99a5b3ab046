// Package push keeps the Web Push subscriptions of keys, and decides when each gets a push (docs/spec/push.md).
//
// A Table holds the subscriptions. A Scheduler is told of every stored letter and entry, and keeps the latest
// one for each subscription until that has been pushed, or a session of its device has answered a PING that
// followed it. Encryption and HTTP are left to a Sender, so that the core links no cryptography.
package push

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A Key is the public key of a subscriber or a sender.
type Key = [32]byte

// A Subscription says where pushes go. It is not modified once it is in a Table.
type Subscription struct {
	Endpoint string `json:"endpoint"`
	P256DH   []byte `json:"p256dh"`
	Auth     []byte `json:"auth"`
	Title    string `json:"title,omitempty"`
	URL      string `json:"url,omitempty"`
}

// MaxFrame is the size beyond which no frame fits into a push.
const MaxFrame = 1800

// A Message is a letter or an entry. Subscribers share it, so it is not modified.
type Message struct {
	From     Key
	ID       [16]byte
	Log      []byte // nil for a letter
	Frame    []byte // nil if it is larger than MaxFrame
	Accepted time.Time

	Forwarded bool // by another node, which has found the subscriber's session here
}

// A Sender makes requests to push services. Package webpush has the only implementation.
type Sender interface {
	// PublicKey returns the VAPID key in base64url.
	PublicKey() string

	// Check returns why a subscription cannot be used, without any I/O. The error may be shown to the peer.
	Check(*Subscription) error

	// Send pushes the latest of count messages. The error is a *Refusal unless the network has failed.
	Send(ctx context.Context, s *Subscription, to Key, m *Message, count int) error
}

// A Letter is what decides who gets a push for an entry of an inbox.
type Letter struct {
	To, From Key
	ID       [16]byte
}

// A LetterReader knows the format of a dialect's stored messages. The Sender of package webpush is one, and so is
// the value that the brep dialect shares under its realm.
type LetterReader interface {
	// ReadLetter returns false unless e is a letter that may cause a push. It is called concurrently, and
	// neither blocks nor retains e.
	ReadLetter(e *inbox.Entry) (l Letter, ok bool)
}

// A Refusal comes from a push service, or from the check of its address.
type Refusal struct {
	Err        error
	Status     int // zero if no request was made
	Temporary  bool
	RetryAfter time.Duration
}

func (r *Refusal) Error() string { return r.Err.Error() }

// Errors that the peer is told of.
var (
	ErrForbidden = errors.New("the relay pushes only to https endpoints on port 443 of public addresses; its operator can name exceptions with --push-allow")
	ErrGone      = errors.New("the push service no longer knows this endpoint; subscribe again to get a new one")
	ErrFull      = errors.New("the relay has no room for another push subscription from this network address")

	ErrListsFull = errors.New("the devices of this identity list more than 1,024 logs or 256 muted keys together; remove some")
)
