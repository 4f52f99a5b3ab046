package mailbox

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// Dialect identifies the mailbox in the limits and counters of a relay.Server, and
// provides its default limits. It has no sessions; requests are served by [Handler].
type Dialect struct{}

var _ relay.Dialect = Dialect{}

// Name returns "mailbox".
func (Dialect) Name() string { return "mailbox" }

// Limits returns the default limits. In this dialect, MessageBytes is the maximum size of
// a blob in UTF-8, MessageRate (per second) and MessageBurst limit the requests of one
// [relay.Source], ReadyTimeout is the time allowed for a request body, plus a second
// for every KiB received, and SenderTotal
// limits the pending blobs of one sender.
func (Dialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{
		MessageBytes:  1 << 20,
		ReadyTimeout:  30 * time.Second,
		MessageRate:   200,
		MessageBurst:  400,
		InboxMessages: 100,
		SenderTotal:   100,
		InboxTTL:      30 * 24 * time.Hour,
	}
}

var errNoSessions = errors.New("mailbox: the dialect has no sessions; mount its Handler")

// NewSession always returns an error.
func (Dialect) NewSession(*relay.Port) (relay.Session, error) { return nil, errNoSessions }

// Render always returns [relay.ErrUnfit], because there are no sessions to render for.
func (Dialect) Render(buf []byte, _ uint8, _ *relay.Message) (transport.Kind, []byte, error) {
	return 0, buf, relay.ErrUnfit
}

// address returns the mailbox of a key.
func address(key [32]byte) relay.Address {
	return relay.Address{Realm: relay.RealmMailbox, Name: string(key[:])}
}
