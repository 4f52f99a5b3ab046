package jsonmsg

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/transport"
)

// A Client is the client side of the json dialect: one address, registered at a relay over any
// medium. It learns and pins the keys of its peers, encrypts the messages it sends to them and
// decrypts those it receives. Incoming traffic is reported by [Client.Events].
//
// All methods are safe for concurrent use and may be called from the loop over Events. A Client
// runs background goroutines from [Connect] until it ends; [Client.Close] waits for them.
//
// Join, Leave, Subscribe, Unsubscribe, FindMatch, CancelMatch and Capabilities wait for the
// relay's reply, across reconnects, and return a refusal as a *[RelayError]. The methods that
// send messages return once the message is written; a refusal arrives as an event.
//
// # Keys
//
// A message is a NaCl box (X25519, XSalsa20, Poly1305) with a random nonce, accompanied by the
// sender's public key. The first key seen for an address is pinned (trust on first use, see
// [PinStore]) and is never replaced silently. For a self-certifying address, the 16-character
// hash of a key, only that key is accepted, so the relay cannot intercept even the first
// contact.
//
// To learn a peer's key, a client announces its own in a message with an empty ct, and the peer
// replies in the same way. [Client.Send] does this automatically.
//
// # Delivery
//
// The relay does not confirm live deliveries. Only the recipient's [Client.Ack] shows that a
// message arrived; a message in flight when a connection breaks may be lost. Replays of any of
// the last 4,096 boxes sent or received are dropped. Messages that cannot be decrypted are
// reported as [Unreadable].
//
// # Datagrams
//
// Over datagrams, the registration is repeated until it is answered, and every later datagram
// carries the address and the latest token. After each new token, and then every Keepalive, the
// Client unsubscribes from a random topic. That has no effect, but returns the token, and the
// reply shows that the session is alive. Requests are retransmitted until they are answered;
// messages are not.
type Client struct {
	o    ClientOptions
	addr string
	key  *crypto.X25519PrivateKey
	rate *rate.Limiter
	dial transport.Dialer

	in    *clientEvents
	out   *clientOutbox
	peers *clientPeers

	online chan struct{} // closed at the first registration
	done   chan struct{} // closed when all goroutines have ended
	life   context.Context
	kill   context.CancelFunc

	mu      sync.Mutex
	err     error // why it ended
	last    error // why there is no connection
	calls   []*clientCall
	rooms   map[string]bool // joined
	filters map[string]bool // subscribed to
}

// Fixed timeouts and intervals.
const (
	clientWriteTimeout = 30 * time.Second // without any progress
	lastWordsTime      = time.Second      // to read why nothing can be written
	askAgain           = 10 * time.Second // at least, between key announcements to one peer
)

// ClientOptions configures a [Client]. At least one of Address and Key is required. Connect
// copies the options; the keys they point to must not be modified while the Client is in use.
type ClientOptions struct {
	// Address is the address to register. If Key is set, the address is bound to it until it
	// has been unused for 90 days (the relay's default); otherwise anybody can register it. If
	// Address is empty, it is derived from Key.
	Address string

	// Key is the client's private key; its public key is sent to peers. If it is nil, a new key
	// is generated and is not registered with the relay. Peers that have pinned an earlier key
	// will reject it.
	Key *crypto.X25519PrivateKey

	// Token is the access token for a private relay. For tokens that expire, set TokenSource
	// instead, which takes precedence and is asked before each connection, and set Reconnect.
	Token       string
	TokenSource transport.TokenSource

	// Prove requests a proof of possession of Key. Afterwards, nobody can register the public
	// key without the private key. A relay without an identity, or over datagrams, ignores the
	// request; see Proven in [Registered].
	Prove bool

	// Relay is the public key that the relay must present in a challenge. If it is nil, the
	// first key seen is remembered in Trust under RelayAddress (trust on first use). Trust
	// requires RelayAddress; if Trust is nil, the key is remembered for the life of the Client.
	Relay        *crypto.PublicKey
	RelayAddress string
	Trust        handshake.TrustStore

	// Pins stores the keys of peers. If it is nil, a new [MemoryPins] is used.
	Pins PinStore

	// XChaCha selects XChaCha20 instead of XSalsa20 for outgoing messages (libsodium's
	// crypto_box_curve25519xchacha20poly1305). Incoming messages may always use either.
	XChaCha bool

	// Reconnect makes the Client register again after losing its connection, and restore its
	// rooms and subscriptions. Otherwise it ends with the connection. Before retry n, counted
	// from 0, it waits a random time of up to min(BackoffMin·2ⁿ, BackoffMax). The defaults are
	// 500 ms and 30 s. A Client whose address was taken over does not reconnect.
	Reconnect              bool
	BackoffMin, BackoffMax time.Duration

	// RegisterTimeout limits each attempt to dial and register. The default is 30 s. It is
	// extended while a stored message is arriving.
	RegisterTimeout time.Duration

	// MessageRate and MessageBurst limit outgoing messages, per second and per burst. The
	// defaults, 18 and 16, are just below a relay's default limits of 20 and 20.
	MessageRate  float64
	MessageBurst int

	// MessageBytes is the maximum size of an outgoing message in bytes of JSON. Larger ones
	// fail with transport.ErrTooLarge, since the relay might close the connection. The default
	// is 65,536, or 16,384 over datagrams.
	MessageBytes int

	// Keepalive is the interval between keepalives over datagrams. The default is 25 s: relays
	// expire idle sessions after 5 minutes, and NAT routers often after 30 s.
	Keepalive time.Duration
}

// Connect dials a relay and registers. o must not be nil. Connect does not wait for the stored
// messages, which arrive as events. Without Reconnect it makes one attempt; with it, it retries
// until ctx ends or the relay refuses permanently. ctx has no effect after Connect returns;
// call Close to end the Client.
//
// The error wraps a *[RelayError] if the relay refused the registration, a
// *handshake.KeyMismatchError if a challenge came from an unexpected relay, and ctx.Err() if
// ctx ended. Dial errors that wrap [transport.ErrInvalidAddress] or [transport.ErrRejected]
// are returned at once, even with Reconnect.
func Connect(ctx context.Context, dial transport.Dialer, o *ClientOptions) (*Client, error) {
	if dial == nil {
		return nil, errors.New("json: Connect requires a Dialer") // here, since a panic in a goroutine of ours would end the program
	}
	c, err := newClient(dial, o)
	if err != nil {
		return nil, err
	}
	go c.run()
	select {
	case <-c.online:
		return c, nil
	case <-c.life.Done():
		<-c.done
		return nil, c.Err()
	case <-ctx.Done():
		_ = c.Close()
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.last == nil {
			return nil, fmt.Errorf("json: not registered: %w", ctx.Err())
		}
		return nil, fmt.Errorf("json: not registered: %w: %w", ctx.Err(), c.last)
	}
}

func newClient(dial transport.Dialer, options *ClientOptions) (*Client, error) {
	o, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Client{
		o: o, dial: dial,
		addr: o.Address, key: o.Key,
		rate:    rate.NewLimiter(rate.Limit(o.MessageRate), o.MessageBurst),
		in:      newClientEvents(),
		out:     newClientOutbox(),
		online:  make(chan struct{}),
		done:    make(chan struct{}),
		rooms:   make(map[string]bool),
		filters: make(map[string]bool),
	}
	if c.key == nil {
		if c.key, err = crypto.GenerateX25519(); err != nil {
			return nil, err
		}
	}
	if c.addr == "" {
		c.addr = c.key.Public().Address()
	}
	c.peers = newClientPeers(c.addr, c.key, &o)
	c.life, c.kill = context.WithCancel(context.Background())
	return c, nil
}

func (o ClientOptions) withDefaults() (ClientOptions, error) {
	switch {
	case o.Address == "" && o.Key == nil:
		return o, errors.New("json: ClientOptions requires an Address or a Key")
	case o.Prove && o.Key == nil:
		return o, errors.New("json: ClientOptions.Prove requires a Key")
	case o.Trust != nil && o.RelayAddress == "":
		return o, errors.New("json: ClientOptions.Trust requires a RelayAddress")
	}
	if o.Trust == nil {
		o.Trust, o.RelayAddress = new(handshake.MemoryTrust), "relay"
	}
	if o.Pins == nil {
		o.Pins = new(MemoryPins)
	}
	defaults.Fill(&o.BackoffMin, 500*time.Millisecond)
	defaults.Fill(&o.BackoffMax, 30*time.Second)
	defaults.Fill(&o.RegisterTimeout, 30*time.Second)
	defaults.Fill(&o.MessageRate, 18)
	defaults.Fill(&o.MessageBurst, 16)
	defaults.Fill(&o.Keepalive, 25*time.Second)
	return o, nil
}

// Address returns the address that the Client is registered under.
func (c *Client) Address() string { return c.addr }

// Key returns the Client's public key. Its [crypto.X25519Key.Address] is a 16-character
// fingerprint that people can compare.
func (c *Client) Key() crypto.X25519Key { return c.key.Public() }

// Err returns the reason the Client ended, or nil while it is running. That is net.ErrClosed
// after Close, and otherwise the error of the last connection, which wraps a *[RelayError] if
// the relay gave a reason.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close ends the Client and waits for its goroutines. Pending calls fail with net.ErrClosed;
// events that were already received can still be read. Close is idempotent and always returns
// nil.
//
// Over datagrams the relay is not notified. Messages to the address are lost until the session
// expires, by default after 5 minutes, or the address is registered again.
func (c *Client) Close() error {
	c.end(net.ErrClosed)
	<-c.done
	return nil
}

// end ends the Client. Only the first call counts.
func (c *Client) end(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	calls := c.calls
	c.calls = nil
	c.mu.Unlock()
	c.kill()
	c.out.close(err)
	for _, k := range calls {
		k.finish(err)
	}
}
