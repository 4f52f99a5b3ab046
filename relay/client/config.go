package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/transport"
)

// A Config specifies a Client's identity and how it reaches its relay. Only Identity, and Dial
// or Relays, are required. New makes a shallow copy, so values that the Config refers to must not be
// modified while the Client runs.
type Config struct {
	// # The identity and its relay
	Identity *crypto.Identity // Identity is required.
	Dial     transport.Dialer // Dial is called again for every reconnect.

	// Address is the name under which the relay's key is recorded, such as its URL without the
	// query. It is required if Trust is set.
	Address string

	// Relay pins the relay's public key. If nil, the key first seen at Address is expected
	// (trust on first use).
	Relay *crypto.PublicKey

	// Trust records the keys of relays. If it is nil, the Client keeps the keys in memory. It then also writes a
	// relay's key to the Store, provided that the relay is configured with an address, is not pinned, and declares
	// itself durable. See [ForgetRelay].
	Trust handshake.TrustStore

	// AllowLegacy permits a relay that speaks only handshake v1, unless its key is pinned or it has spoken v2 before. Such a
	// relay is not authenticated, gets our signature over 32 bytes of its choice, and cannot carry sealed messages (see
	// ErrLegacySession). All letters from such a relay are therefore passed to the application, as with AcceptUnsealed.
	AllowLegacy bool

	// Encrypted reports whether a connection's transport is encrypted. The Client warns about an
	// unencrypted connection to another machine. If nil, connections of packages ws and tcp count
	// as encrypted if they use TLS. Set it for a tunnel, or if Dial wraps its connections.
	Encrypted func(transport.Conn) bool

	// # Access to a private relay
	//
	// Token is a fixed access token for the relay of Dial. No other relay gets it, except with ShareToken. If the
	// relay refuses a login with it, or a proxy answers 401 or 403, the failure is permanent. If the token expires,
	// or if all relays in Relays need it, set Credential instead.
	Token string

	// Credential, if not nil, returns a token for relays that require one (see policy.Tokens),
	// and the time at which to renew it. That time should be well before the token expires;
	// zero means never.
	//
	// It is called before each connection, which presents the token with the transport's request (see
	// transport.WithToken) or in the login, and at the renewal time, when the new token is sent on the
	// open connection. Calls do not overlap and must respect ctx. If it fails, or the relay refuses
	// a renewal, it is retried with the reconnect backoff. If the relay ends a session as not
	// authenticated, the Client reconnects with a new token. If it refuses a login for that
	// reason, the Client ends.
	//
	// The error is logged, so it must not contain the token. The relays of Dial, Relays and Others get the token, but
	// relays found through Discover do not.
	Credential func(ctx context.Context) (token string, renew time.Time, err error)

	// ShareToken gives Token, or the tokens of Credential, to every relay that the Client probes or uses, including relays found
	// through Discover. Each of these relays can then use the token at the others, so set ShareToken only for a private mesh.
	ShareToken bool

	// # Further relays
	//
	// Relays lists relays to choose from, in addition to that of Dial, which may then be nil. Before
	// each connection the Client probes them and logs in at the one that answers first. It stays
	// there until the connection ends. A relay at which logins fail or do not last is tried after
	// the others, and the Client ends only if all of them refuse it for good. The relays should be
	// linked in a mesh; otherwise the Client gets only the mail of the one that it is using.
	Relays []Relay

	// Discover, if not nil, makes the Client ask its relay for the relays linked with it, and fall
	// back on up to 16 of them if no configured one answers. It returns the dialer for a ws or wss
	// URL, or nil to ignore that relay, and must not block.
	//
	// The URL is untrusted: in an open mesh, anybody can have one listed. A relay that the Client
	// uses can withhold its mail, so accept only hosts you trust.
	Discover func(url string) transport.Dialer

	// Others lists, by address, the relays to which a relay that shuts down may redirect the
	// Client. A redirect applies to one connection; the next uses Dial again. Redirects to
	// unlisted addresses are ignored.
	Others map[string]Other

	// # What outlasts a restart
	//
	// Store persists the Identity's pending messages, the IDs of consumed letters and
	// completed files, its card keys, its groups, its contacts' cards and its relays' keys. Secret keys are encrypted
	// with a key derived from the Identity. A Store extends the delivery guarantees across
	// crashes of the program (see the package comment). Use state.Open (package
	// relay/client/state), or the State method of a disk.DB (package inbox/disk). If nil, this
	// state is kept in memory.
	//
	// The caller closes the Store after the Client is closed and all letter handlers have
	// returned. Two Clients with the same Identity must not use a Store at the same time: each
	// would send the other's messages. They can share a directory, also across processes, if each
	// has its own result of state.Open.
	Store inbox.State

	// Durable makes the Client wait longer for room in a full inbox. Flush, Shutdown and the calls that queue a
	// letter then wait until their context ends. Without Durable, they give up after two minutes without progress.
	//
	// Durable requires a Store, and exempts letters and log entries from RetryTimeout. With Durable, the Client logs
	// a warning if the relay keeps its inbox only in memory. docs/services.md is the guide.
	Durable bool

	// ForgetEntries keeps unconfirmed log entries (package history) out of the Store, so that no
	// later Client sends them. It suits a program that reports such an entry as failed when it
	// exits, and saves a disk write for each entry.
	ForgetEntries bool

	// # The role among the identity's clients
	//
	// Secondary makes this an additional session of the Identity. It sends messages and files, publishes, subscribes and gets
	// its own receipts, but receives no letters, files or group keys. Its login does not end the Client that receives those,
	// and that Client's login does not end it. At a relay with only handshake v1, it takes over like any other login.
	Secondary bool

	// Standby makes this the primary session of the Identity whenever there is no other, and a secondary
	// one otherwise. It ends no other Client, and stays connected when one without this option logs in.
	// Letters go only to the Client that has the role; see [Client.IsPrimary] and [Client.ClaimPrimary].
	// When it loses the role, its unconsumed letters go to the successor, which may therefore also get the
	// one that is being handled.
	Standby bool

	// SharedIdentity says that other devices use the Identity too. It implies Standby, unless Secondary is
	// set. The Client publishes only cards that are derived from the Identity, so whichever device gets a
	// letter can open it, and letters have no forward secrecy. It still opens what was sealed to the cards
	// in its Store, and gives the keys of the cards that have not expired to the other devices. Set it on every device.
	SharedIdentity bool

	// Pool makes the Client one of up to 64 workers that share the Identity's letters, as unordered jobs. The relay
	// gives each job to one running call of [Client.Handle], counts its attempts, and keeps the jobs that were given
	// up; see [MaxAttempts]. Senders need no setting, and a worker needs no Store. Pool implies SharedIdentity, and
	// cannot be combined with Secondary, GroupsOnly and Files. While there are workers, an ordinary Client of the
	// Identity cannot log in. docs/services.md is the guide.
	Pool bool

	// GroupsOnly makes a Client that is not secondary handle only the letters about groups, such as keys and
	// requests to join. It leaves all others at the relay, for the next login. See also [Client.SyncGroups].
	// With Standby, it leaves the primary role to any Client that reads letters.
	GroupsOnly bool

	// Visible lets others see that this Identity is online, and in which of their rooms it is. See
	// [Client.SetVisible].
	Visible bool

	// # Letters, files and invitations
	//
	// AcceptUnsealed passes letters that are not sealed to the application, also when they arrive in a push. A relay can
	// forge an unsigned letter with any Letter.From, or replay a signed letter, so check Letter.Protection. Without this
	// option, unsealed letters stay at the relay unless Contacts or AllowLegacy admits them; see [ErrNotSealed].
	AcceptUnsealed bool

	// SealedOnly deletes all letters that are not sealed, even if Contacts or AllowLegacy would admit them. It cannot
	// be combined with AcceptUnsealed.
	SealedOnly bool

	// LargeLetters accepts letters of up to 128 MiB, such as the files of MERK-BREP users. The relay
	// can then make the Client hold that much in memory. Otherwise letters over 4 MiB stay there.
	LargeLetters bool

	// DiscardUnreadable deletes the messages described at [ErrUnreadable] instead of leaving them at the relay. Set it only
	// if no other device has keys of this Identity. Stats.Unreadable counts the unreadable letters that wait at the relay.
	DiscardUnreadable bool

	// Contacts, if not nil, looks up the manually configured X25519 key of a contact, such as a user of MERK-BREP.
	// Instead of SEALED, such a contact gets ENCRYPTED_DATA (spec brep.md), which neither hides the length nor binds
	// the sender. Unsealed letters from the contact are passed to the application if they are signed or encrypted.
	// Contacts is called when a message is sent, and when a signed or encrypted letter arrives that is not sealed. It
	// may be called concurrently, and must return quickly.
	Contacts func(crypto.PublicKey) (crypto.X25519Key, bool)

	// Files decides which files sent with SendFile are accepted. If nil, all are refused.
	Files *FilePolicy

	// AcceptGroup reports whether to join a group to which its owner or an admin has added the Client;
	// [Client.JoinedGroups] then yields it. Each call has its own goroutine, and may ask the user. ctx is
	// done when the Client ends. A refusal is not final: the Client is asked again at the next
	// invitation, and if the group is hosted, whenever it logs in or gets the primary role. [Group.Leave] refuses
	// for good. Beyond 256 open calls, or 64 for one inviter, invitations are refused. After a few dozen that were
	// not accepted, further ones come slowly.
	//
	// The Client does not ask about a group that it owns, has joined or asked to join, or whose log is being opened.
	// If AcceptGroup is nil, the Client joins only those groups.
	AcceptGroup func(ctx context.Context, i Invitation) bool

	// # Connecting and retrying
	//
	// StartOffline makes New return without waiting for the first login.
	StartOffline bool

	// PingInterval is the time between PINGs, for transports that do not detect a dead peer
	// themselves. The connection is considered lost after 2.5 intervals without a frame. If zero, only
	// connections of package tcp are checked, every 30 s, and a slow transfer is allowed the time that it
	// needs. If negative, an idle connection gets no PINGs.
	PingInterval time.Duration

	// BackoffMin and BackoffMax control exponential backoff with full jitter. Before reconnect
	// attempt n, counted from 0, the Client waits a random time of up to min(BackoffMin·2ⁿ,
	// BackoffMax), and above BackoffMin at most half as long as it has been trying. A connection
	// that lasts for a second resets n. The defaults are 500 ms and 30 s. A relay that shuts down with
	// many clients spreads their first attempts over up to 10 s. After a session that a failure of the relay has
	// ended, the Client waits at least 4·BackoffMin, which doubles likewise.
	BackoffMin, BackoffMax time.Duration

	// RetryTimeout is how long the Client keeps trying, with backoff, while the relay refuses with [ErrTemporary], as it does
	// when its database is down. When the time is up, subscriptions and other readers end, and each queued message gets one
	// more attempt. Time offline does not count. If RetryTimeout is negative, the first temporary refusal is final.
	//
	// For queued publications, SendFile, subscriptions, rooms, watches and the readers of logs, the default is 2
	// minutes. For queued letters and log entries the default is 7 days. RetryTimeout also limits how long a letter
	// waits for room in an inbox.
	RetryTimeout time.Duration

	// # Limits
	//
	// PendingMessages and PendingBytes limit the messages that have no receipt yet. Send
	// blocks at the limit, but a single message may exceed PendingBytes. The defaults are 256
	// and 8 MiB.
	PendingMessages, PendingBytes int

	// KeptMessages and KeptBytes limit the messages that have a receipt but are still pending (see the package
	// comment). At the limit, the Client forgets the oldest messages that have been Handed for 15 s, or are Stored
	// and not waiting for Until(Read). If there are none, Send blocks. If Send is called in a handler, the Client
	// first also forgets the oldest messages that already have their result. The Client logs one warning if letters
	// that wait for Until(Read) block Send. The defaults are 4,096 and 64 MiB.
	//
	// The same limits apply separately to two more sets of messages. The first set is the stored messages whose
	// content stays in memory so that they can be sealed again (see [ErrUnreadable]). The second is the messages that
	// are held back because the relay has refused them or an earlier message. While the second set is full, a Send
	// with NoWait waits for the relay's receipt.
	KeptMessages, KeptBytes int

	// These fields configure the token buckets that pace sending, in messages and in bytes per
	// second. A zero field adopts the limit that the relay reports after the login. Until then,
	// the defaults are 180 messages per second with a burst of 128, and 7 MiB per second with a
	// burst of 16 MiB, including headers.
	MessageRate  float64
	MessageBurst int
	ByteRate     float64
	ByteBurst    int

	// Remembered is the number of consumed letters whose IDs are kept, however old, to
	// detect duplicates. Each takes about 250 bytes. The default is 65,536.
	Remembered int

	// # The clock and diagnostics
	//
	// Now returns the time by which cards and attachments are dated and checked, and the deadlines of incoming
	// letters are checked. If nil, time.Now is used.
	Now func() time.Time

	Logger *slog.Logger // If Logger is nil, slog.Default() is used.
	Trace  *Trace       // Trace may be nil.
}

// A Relay is an entry of Config.Relays.
type Relay struct {
	Address string            // Address is like Config.Address. It is required, and must differ for each relay.
	Dial    transport.Dialer  // Dial is required.
	Key     *crypto.PublicKey // Key pins the relay's key, as Config.Relay does.
}

// An Other is an alternative relay in Config.Others. Its key is recorded under its address
// in that map. It receives the tokens of Config.Credential too.
type Other struct {
	Dial  transport.Dialer  // Dial is required.
	Relay *crypto.PublicKey // Relay pins the relay's key, as Config.Relay does.
}

func (c *Config) check() error {
	switch {
	case c.Identity == nil:
		return errors.New("client: Config.Identity is required")
	case c.Dial == nil && len(c.Relays) == 0:
		return errors.New("client: Config.Dial or Config.Relays is required")
	case c.Dial == nil && c.Relay != nil:
		return errors.New("client: Config.Relay pins only the relay of Config.Dial; set Key in each of Config.Relays")
	case c.Secondary && c.Standby:
		return errors.New("client: set either Config.Secondary or Config.Standby, not both")
	case c.Pool && (c.Secondary || c.GroupsOnly):
		return errors.New("client: a worker handles letters, so Config.Pool excludes Config.Secondary and Config.GroupsOnly")
	case c.Pool && c.Files != nil:
		return errors.New("client: Config.Pool excludes Config.Files, since a file's parts would go to different workers; " +
			"have senders upload it with package files, and send its reference")
	case c.Durable && c.Store == nil:
		return errors.New("client: Config.Durable requires Config.Store, which keeps letters until the relay has them; " +
			"use state.Open")
	case c.SealedOnly && c.AcceptUnsealed:
		return errors.New("client: set either Config.SealedOnly or Config.AcceptUnsealed, not both")
	case c.Token != "" && c.Credential != nil:
		return errors.New("client: set either Config.Token or Config.Credential, not both")
	case c.Token != "" && c.Dial == nil && !c.ShareToken:
		return errors.New("client: Config.Token is only for the relay of Config.Dial; set Config.Credential for Config.Relays")
	case c.Dial != nil && c.Trust != nil && c.Address == "":
		return errors.New("client: Config.Trust requires Config.Address")
	}
	addresses := make(map[string]bool)
	for i, r := range c.Relays {
		if r.Dial == nil || r.Address == "" || addresses[r.Address] {
			return fmt.Errorf("client: Config.Relays[%d] needs a Dial and an Address of its own", i)
		}
		addresses[r.Address] = true
	}
	for address, o := range c.Others {
		if o.Dial == nil {
			return fmt.Errorf("client: Config has no Dial for the other relay %q", address)
		}
	}
	return nil
}

func (c Config) withDefaults() Config {
	if c.Contacts == nil {
		c.Contacts = func(crypto.PublicKey) (crypto.X25519Key, bool) { return crypto.X25519Key{}, false }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	defaults.Fill(&c.BackoffMin, 500*time.Millisecond)
	defaults.Fill(&c.BackoffMax, 30*time.Second)
	defaults.Fill(&c.PendingMessages, 256)
	defaults.Fill(&c.PendingBytes, 8<<20)
	defaults.Fill(&c.KeptMessages, 4096)
	defaults.Fill(&c.KeptBytes, 64<<20)
	defaults.Fill(&c.Remembered, 1<<16)
	c.Trace = c.Trace.withDefaults(c.Logger)
	return c
}

// mode combines the fields that decide the Client's role. Other code reads the result, because some fields imply others.
func (c *Config) mode() mode.Mode {
	m := mode.Mode{Shared: c.SharedIdentity || c.Pool, GroupsOnly: c.GroupsOnly}
	switch {
	case c.Pool:
		m.Login = mode.Worker
	case c.Secondary:
		m.Login = mode.Secondary
	case c.Standby, c.SharedIdentity:
		m.Login = mode.Standby
	}
	return m
}

func (c *Config) retryPolicy() retry.Policy {
	return retry.Policy{Timeout: cmp.Or(c.RetryTimeout, 2*time.Minute), IsTemporary: isTemporary}
}

// queuedRetryPolicy is the policy for letters and log entries that no call is waiting for.
func (c *Config) queuedRetryPolicy() retry.Policy {
	policy := c.retryPolicy()
	if c.RetryTimeout == 0 || c.Durable {
		policy.Timeout = outbox.RetryTime
	}
	return policy
}
