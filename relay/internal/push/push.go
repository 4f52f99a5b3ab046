// Package push keeps the Web Push subscriptions of keys, and decides when each gets a push (docs/spec/push.md).
//
// A Table holds the subscriptions. A Scheduler is told of every stored letter and entry, and remembers the latest
// one of each chat for each subscription until that has been pushed, or a session of its device has answered a PING
// that followed it. Encryption and HTTP are left to a Sender, so that the core links no cryptography.
//
// A waiting push is only a reference, so its courier asks the bans, the policy and the store again before each request.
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

// An Admission is what a subscription keeps of the relay.Permit with which its device has last logged in.
type Admission struct {
	Subject string `json:"subject,omitempty"`
	TokenID string `json:"token_id,omitempty"`
	Basis   string `json:"basis,omitempty"`
	Public  bool   `json:"public,omitempty"`  // the relay has admitted everybody
	NoLogs  bool   `json:"no_logs,omitempty"` // the token does not allow reading logs
}

// MaxFrame is the size beyond which no frame fits into a push.
const MaxFrame = 1800

// A Message is a letter or an entry. Subscribers share it, so it is not modified.
type Message struct {
	From     Key
	ID       [16]byte
	Log      []byte // nil for a letter
	Seq      uint64 // in the recipient's inbox or the log
	Source   uint64 // a digest of a letter's network address or an entry's group; zero if that is unknown
	Accepted time.Time

	// Frame is nil while the message waits, and if it is larger than MaxFrame.
	Frame []byte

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

// A Warner is a Sender that can have doubts about its configuration.
type Warner interface {
	// Warning returns what the server logs at its start, or "".
	Warning() string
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
	Throttled  bool          // the relay has sent too much; implies Temporary
	RetryAfter time.Duration // the least pause after a temporary refusal
}

func (r *Refusal) isGone() bool { return r.Status == 404 || r.Status == 410 }

func (r *Refusal) Error() string { return r.Err.Error() }

// Errors that the peer is told of.
var (
	ErrForbidden = errors.New("the relay pushes only to https endpoints on port 443 of public addresses; its operator can name exceptions with --push-allow")
	ErrGone      = errors.New("the push service no longer knows this endpoint; subscribe again to get a new one")
	ErrFull      = errors.New("the relay has no room for another push subscription from this network address")

	ErrSilenced  = errors.New("another device has silenced this one; log in with a primary or standby session to end that")
	ErrListsFull = errors.New("the devices of this identity list more than 1,024 logs or 256 muted keys together; remove some")
)
