// Package account connects an identity to a relay for the client commands. It finds the identity file,
// its state directory and the remembered relay keys, presents tokens, implements --timeout, and
// explains errors in terms of what the user can do.
package account

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// DefaultRelay is where serve listens and clients connect by default.
const DefaultRelay = "ws://127.0.0.1:8080"

// An Account is an identity at a relay. It serves one run of a command.
type Account struct {
	*Remote
	Console  *console.Console
	RelayKey *crypto.PublicKey // if nil, the key in KnownRelays is required, or learned
	// RecordedKey is the relay's key from an earlier login, or nil. With MayLackState, the relay must have this key if no
	// file can store a key.
	RecordedKey   *crypto.PublicKey
	IdentityFile  string           // empty for the default
	Identity      *crypto.Identity // if not nil, it takes the place of IdentityFile, and there is no state directory
	KnownRelays   string           // a file; empty for the default
	KeepState     bool             // create the state directory if it is missing
	MayLackState  bool             // do without the state directory if it cannot be opened
	WaitsForRelay bool             // a refused first connection is tried again within the timeout
	NoState       bool             // leave the state directory alone
	Temporary     bool             // use a new identity that exists only in memory, instead of IdentityFile
	AnyRelayKey   bool             // neither look up nor remember the relay's key; RelayKey still applies
	NoNewRelays   bool             // check a key in KnownRelays, but add none
	Direct        bool             // the user allows direct paths; see DirectPaths
	Addressee     Contact          // whom the command is to reach, for messages; may be zero
	// Fallback is the account at the user's own relay, if this one is at the Addressee's. It may be nil.
	Fallback *Account

	IfUnreachable string // advice for a relay that cannot be reached; empty for the usual

	// OpenState is required unless Temporary is set. It is passed in so that this package links no database.
	OpenState func(ctx context.Context, dir string) (inbox.State, error)

	Dial        transport.Dialer                      // if not nil, it replaces the network
	BackoffMax  time.Duration                         // zero for the client's default
	Contacts    map[crypto.PublicKey]crypto.X25519Key // the encryption keys of MERK-BREP users
	Receiver    *Receiver                             // nil for a secondary session, which leaves the inbox to recv
	OnPublished func(client.Receipt, error)           // gets the results of publications with NoWait; may be nil
	OnSealed    func(to crypto.PublicKey)             // is called for each message that is sealed; may be nil
	Configure   func(*client.Config)                  // has the last word; may be nil

	// Connect sets these.
	Key      crypto.PublicKey // Key is the identity's public key. It is zero if the identity is Temporary.
	StateDir string           // empty if there is none
	Shared   bool             // what IsShared reported

	Watchdog Watchdog // runs only within RunWithTimeout

	triesOwnIdentity bool  // see PreferTemporary
	firstRefusal     error // why this account is used as a Fallback

	keeping sync.Once // see closeKeeping
	kept    []client.Pending

	conns    connTracker
	suite    atomic.Uint32                    // see Suite
	cardless atomic.Pointer[crypto.PublicKey] // a recipient whose message is not post-quantum
}

// IsAnonymous reports whether the relay gets neither a lasting identity nor credentials.
func (a *Account) IsAnonymous() bool { return a.Temporary && len(a.Secrets()) == 0 }

// Who returns a shortened address for messages, with the name by which the command was given it.
func (a *Account) Who(key crypto.PublicKey) string {
	if key == a.Addressee.Key {
		return a.Addressee.Short()
	}
	return Contact{Key: key}.Short()
}

// Status returns the state of the connection to the relay.
func (a *Account) Status() ConnStatus { return a.conns.status() }

// Suite returns the cipher suite of the latest message that was sealed, or zero if there was none.
func (a *Account) Suite() uint32 { return a.suite.Load() }

// A Receiver configures the session that consumes the inbox.
type Receiver struct {
	Files             *client.FilePolicy
	Unreadable        func(from crypto.PublicKey, why *client.UnreadableError)
	DiscardUnreadable bool
	AcceptUnsealed    bool
	Pool              bool
	Unsealed          func(from crypto.PublicKey) // a letter was skipped because AcceptUnsealed is not set
	Late              func(from crypto.PublicKey) // a letter was discarded because of its deadline
	RoleChanged       func()                      // the session has become the primary one, or has ceased to be
	BeforeLogin       func() error                // may be nil; Connect calls it once it has set Key, and fails with its error
}
