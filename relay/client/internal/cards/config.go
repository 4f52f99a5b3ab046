// Package cards exchanges cards with the relay. A [Publisher] keeps the client's own card there, and a [Directory] looks up those
// of contacts. [Former] and [FormerWait] let the devices of a shared identity open letters to each other's earlier cards.
//
// Package e2ee holds the keys, and decides whether a card can be trusted.
package cards

import (
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A Config has the parts of a client that a Publisher and a Former use. All fields are required.
type Config struct {
	Identity  *crypto.Identity
	Mode      mode.Mode
	Keys      *e2ee.Keyring
	Directory *Directory
	Records   *records.Table
	Requests  *request.Table
	Skew      *connection.Skew
	Now       func() time.Time
	Logger    *slog.Logger

	// IsTemporary reports whether an error comes from a passing failure of the relay or of the client's Store.
	IsTemporary func(error) bool

	// Backoff spaces the attempts to publish after a temporary error.
	Backoff retry.Backoff
}
