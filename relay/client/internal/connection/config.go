// Package connection keeps a client logged in at a relay. It chooses the relay, checks its key, presents and renews tokens,
// paces what is sent, and follows the relay's clock and the session's role.
//
// It knows nothing about letters or groups. A [Keeper] hands each new [Conn] to package client, which reads and writes
// its frames.
package connection

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/transport"
)

// A Config configures a Keeper. Fields without a comment mean the same as in client.Config, and already have their defaults.
type Config struct {
	Identity *crypto.Identity
	Mode     mode.Mode

	// First is the relay of client.Config.Dial. Its Address may be empty, and its Dial is nil if there is no such relay.
	First    Relay
	Relays   []Relay
	Others   map[string]Relay
	Discover func(url string) transport.Dialer

	// Trust records the keys of relays. If it is nil, the Keeper keeps them in memory, and also in Store unless that is nil.
	Trust handshake.TrustStore
	Store *store.Store

	Token       string
	Credential  func(context.Context) (token string, renew time.Time, err error)
	ShareToken  bool
	AllowLegacy bool

	// Encrypted may be nil. Connections then count as encrypted if they use TLS.
	Encrypted func(transport.Conn) bool

	LargeLetters bool
	PingInterval time.Duration
	Backoff      retry.Backoff

	// Messages and Bytes are the client's own limits. A field that is zero adopts the relay's limit.
	Messages, Bytes Bucket

	// Requests carries the requests that the Keeper makes itself, such as the renewal of a token.
	Requests *request.Table

	// BeforeAttempt is called before each attempt to log in.
	BeforeAttempt func()

	// ClockError returns the error that reports by how much the local clock is ahead of the relay's.
	ClockError func(ahead time.Duration) error

	Now    func() time.Time
	Logger *slog.Logger
	Trace  Trace
}

// A Relay is a relay that the client may use. Key pins its key, unless it is nil.
type Relay struct {
	Address string
	Dial    transport.Dialer
	Key     *crypto.PublicKey
}

// A Trace has the hooks of client.Trace that concern the connection. None may be nil.
type Trace struct {
	Disconnected func(err error, retryIn time.Duration)
	Primary      func(primary bool)
	FirstContact func(crypto.PublicKey)
	Unencrypted  func(net.Addr)
	ClockSkew    func(ahead time.Duration)
}
