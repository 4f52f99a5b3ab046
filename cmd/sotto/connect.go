package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

const defaultRelay = "ws://127.0.0.1:8080"

// clientFlags are those of every command that connects to a relay.
func (p *program) clientFlags() []cli.Flag {
	return []cli.Flag{
		p.stringFlag("relay", defaultRelay, "`URL` of the relay: ws://, wss://, tcp:// or tls://"),
		p.relayKeyFlag(),
		p.caFlag(),
		p.tokenFlag(),
		p.headerFlag(),
		p.identityFlag(),
		p.knownRelaysFlag(),
		p.boolFlag("state", "keep persistent state in a directory next to the identity file; see sotto id --help"),
		p.boolFlag("json", "print JSON, one value per line"),
	}
}

func (p *program) relayKeyFlag() cli.Flag {
	return p.stringFlag("relay-key", "", "require this relay key, in `HEX` (default: the key remembered for the relay)")
}

func (p *program) caFlag() cli.Flag {
	return p.stringFlag("ca", "", "trust the CA certificate in this PEM `FILE` (default: the system's roots)")
}

func (p *program) knownRelaysFlag() cli.Flag {
	return p.stringFlag("known-relays", "", "`FILE` of remembered relay keys (default: sotto/known_relays in the user's configuration directory)")
}

// An account is an identity at a relay.
type account struct {
	*remote
	p        *program
	relayKey *crypto.PublicKey
	identity string // a file, or empty
	known    string // likewise
	keep     bool   // make a state if there is none

	backoffMax time.Duration // zero for the client's default

	contacts map[crypto.PublicKey]crypto.X25519Key // from --x25519
	receiver *receiver                             // nil for a secondary session, which leaves the inbox to recv

	onPublished func(client.Receipt, error) // gets the results of publications with NoWait; may be nil

	key      crypto.PublicKey // of the identity; since connect
	state    string           // a directory, or empty; since connect
	link     link
	watchdog watchdog                         // runs only within briefly
	suite    atomic.Uint32                    // of the latest message that was sealed; zero if there was none
	cardless atomic.Pointer[crypto.PublicKey] // a recipient whose message is not post-quantum
}

// A receiver configures the session that consumes the inbox.
type receiver struct {
	files             *client.FilePolicy
	unreadable        func(from crypto.PublicKey, why *client.UnreadableError)
	discardUnreadable bool
}

// parseAccount reads the flags of an account at a relay, whose URL what names.
func (p *program) parseAccount(cmd *cli.Command, what, url string) (*account, error) {
	return p.parseAccountAt(cmd, what, url, false)
}

// parseAccountAt is parseAccount for a URL that may come from a pairing string.
func (p *program) parseAccountAt(cmd *cli.Command, what, url string, fromLink bool) (*account, error) {
	r, err := p.parsePrivateRemote(cmd, what, url, fromLink)
	if err != nil {
		return nil, err
	}
	a := &account{remote: r, p: p, identity: cmd.String("identity"), known: cmd.String("known-relays"), keep: cmd.Bool("state")}
	if a.relayKey, err = parseRelayKey(cmd); err != nil {
		return nil, err
	}
	return a, nil
}

// parseAccountFor reads the flags of an account that is to reach a contact. The relay is that of the
// contact's pairing, unless that is nil or --relay is given. viaMesh reports that the two differ.
func (p *program) parseAccountFor(cmd *cli.Command, pairing *crypto.Pairing) (a *account, viaMesh bool, err error) {
	relay := cmd.String("relay")
	fromLink := pairing != nil && !cmd.IsSet("relay")
	if fromLink {
		relay = pairing.URL()
	}
	if a, err = p.parseAccountAt(cmd, "--relay", relay, fromLink); err != nil {
		return nil, false, err
	}
	switch {
	case pairing == nil:
	case input.CanonicalURL(a.address) != input.CanonicalURL(pairing.URL()):
		viaMesh = true // the pairing's relay key is not that of --relay
	case pairing.Relay == (crypto.PublicKey{}):
	case a.relayKey != nil && *a.relayKey != pairing.Relay:
		return nil, false, fmt.Errorf("the pairing string has the relay key %v, which differs from --relay-key; check which is right, or leave out --relay-key", pairing.Relay)
	default:
		a.relayKey = &pairing.Relay
	}
	return a, viaMesh, nil
}

// parseRelayKey reads the value of --relay-key; nil if there is none.
func parseRelayKey(cmd *cli.Command) (*crypto.PublicKey, error) {
	s := cmd.String("relay-key")
	if s == "" {
		return nil, nil
	}
	key, err := parseKey(s)
	if err != nil {
		return nil, fmt.Errorf("--relay-key: %w", err)
	}
	return &key, nil
}

// parseKey reads an address, or the key of a relay.
func parseKey(s string) (crypto.PublicKey, error) {
	key, err := input.Key(s)
	if err != nil {
		return key, fmt.Errorf("invalid key: %w", err)
	}
	if crypto.PublicKey(key).Check() != nil {
		return key, errors.New("not a valid Ed25519 key; check for a typo, and that it is not an X25519 key")
	}
	return key, nil
}

// parseContact reads an address, a pairing string or a pairing link. The Pairing is nil for an address.
func parseContact(s string) (crypto.PublicKey, *crypto.Pairing, error) {
	text, ok := input.Pairing(s)
	if !ok {
		key, err := parseKey(s)
		return key, nil, err
	}
	pairing, err := crypto.ParsePairing(text)
	if err != nil {
		return crypto.PublicKey{}, nil, errors.New("invalid pairing string or link; copy all of it, up to tls=0 or tls=1, and put it in quotes so that the shell does not cut it at &")
	}
	return pairing.Key, &pairing, nil
}

// A goneError is why a context ended: the relay was not reached, or lost.
type goneError struct{ err error }

func (e *goneError) Error() string { return e.err.Error() }

// connect logs in, for which it has until ctx ends, or returns at once if offline and
// there is a state. Whenever the relay is not reached, or lost, then or later, the client tries
// again if persist says so, which is given the reason; if not,
// cancel is called with a goneError. What is returned is closed with hangUp.
func (a *account) connect(ctx context.Context, cancel context.CancelCauseFunc, persist func(error) bool, offline bool) (_ *client.Client, hangUp func(), err error) {
	id, err := a.p.loadIdentity(a.identity)
	if err != nil {
		return nil, nil, err
	}
	a.key = id.Public()
	if a.known == "" && a.relayKey == nil {
		if a.known, err = placeKnownRelays(a.address, a.identity); err != nil {
			return nil, nil, err
		}
	}
	config, err := a.clientConfig(id)
	if err != nil {
		return nil, nil, err
	}
	if a.p.dial != nil {
		config.Dial = a.p.dial
	}
	store, closeStore, err := a.openState()
	if err != nil {
		return nil, nil, err
	}
	config.Dial, config.Store = a.link.observe(config.Dial), store
	config.Relay, config.Trust = a.relayKey, handshake.NewFileTrust(a.known)
	config.StartOffline = offline && a.state != ""
	config.Secondary, config.LargeLetters = a.receiver == nil, a.receiver != nil
	config.Logger = slog.New(slog.DiscardHandler) // the trace tells the user
	config.Trace = a.trace(cancel, persist)
	config.Contacts = func(to crypto.PublicKey) (crypto.X25519Key, bool) {
		key, ok := a.contacts[to]
		return key, ok
	}
	if r := a.receiver; r != nil {
		config.Files, config.DiscardUnreadable = r.files, r.discardUnreadable
	}
	config.BackoffMax = a.backoffMax
	c, err := client.New(ctx, config)
	if err != nil {
		closeStore()
		return nil, nil, a.explain(ctx, err)
	}
	return c, func() {
		_ = c.Close()
		closeStore()
	}, nil
}

// askRelay waits for a login and one round trip. The limits are zero if the relay refuses to
// report them.
func askRelay(ctx context.Context, c *client.Client) (frame.CapabilitiesLimits, error) {
	said, err := c.Capabilities(ctx)
	switch {
	case err == nil:
		return said.Limits, nil
	case errors.As(err, new(*client.RefusedError)):
		err = nil
	}
	return frame.CapabilitiesLimits{}, err
}

// trace tells the user what a client does.
func (a *account) trace(cancel context.CancelCauseFunc, persist func(error) bool) *client.Trace {
	var lastRevoked atomic.Value
	return &client.Trace{
		Connected: func(r handshake.Relay) {
			a.link.connected(r)
			if a.link.status().logins > 1 {
				a.p.complain("connected again")
			}
		},
		Disconnected: func(err error, _ time.Duration) {
			a.link.disconnected(err)
			switch {
			case !persist(err), a.isShutOut(err):
				cancel(&goneError{err})
			case err == net.ErrClosed && a.receiver != nil: // by the client itself
				a.p.complain("logging in again to fetch a file that was left at the relay")
			case errors.Is(err, transport.ErrRejected):
				a.p.complain("no connection to %s, retrying: %v; %s", a.address, err, rejectedRemedy)
			default:
				a.p.complain("no connection to %s, retrying: %v", a.address, err)
			}
		},
		ClockSkew: func(err *client.ClockError) { a.p.complain("%v", err) },
		FirstContact: func(key crypto.PublicKey) {
			a.p.complain("first contact with %s; its key, remembered from now on, is %v (%s)", a.address, key, key.Fingerprint())
		},
		Unencrypted: a.warnUnencrypted,
		Dropped: func(from crypto.PublicKey, why error) {
			if unreadable, ok := errors.AsType[*client.UnreadableError](why); ok && a.receiver != nil {
				a.receiver.unreadable(from, unreadable)
				return
			}
			a.p.complain("dropped a message that claims to be from %v: %v", from, why)
		},
		Card: func(contact crypto.PublicKey, why error) {
			a.p.complain("the relay returned no valid card (published encryption keys) for %.8v, so the remembered one is used: %v", contact, why)
		},
		Sealed: func(to crypto.PublicKey, _ [16]byte, suite crypto.Suite) {
			a.suite.Store(uint32(suite))
			if suite != crypto.SuiteXWing {
				a.cardless.Store(&to)
			}
		},
		Settled: func(to crypto.PublicKey, r client.Receipt, err error) {
			if to == (crypto.PublicKey{}) && a.onPublished != nil {
				a.onPublished(r, err)
				return
			}
			if err != nil {
				a.p.complain("an earlier message to %.8v has failed (id %x): %v", to, r.ID, explainDelivery(err))
				return
			}
			a.p.complain("an earlier message to %.8v is now %v", to, r.Status)
		},
		Revoked: func(to crypto.PublicKey, r client.Receipt, err error) {
			if key := keyOfMail(to, r.ID); lastRevoked.Swap(key) == key {
				return
			}
			a.p.complain("a message to %.8v that was %v has failed after all (id %x): %v", to, r.Status, r.ID, explainDelivery(err))
		},
		StoreFailed: func(err error) {
			a.p.complain("cannot save state in %s: %v; check the free space and permissions", a.state, err)
		},
	}
}

// isShutOut reports whether an HTTP status 401 or 403 is final. It is not for a client that has got
// in without credentials before, since it may then come from a captive portal.
func (a *account) isShutOut(err error) bool {
	return errors.Is(err, transport.ErrUnauthorized) && (a.link.status().logins == 0 || a.hasToken() || len(a.header) > 0)
}

// briefly calls do with a client, until there is no progress for timeout. If offline and
// there is a state, there need be no relay before that has passed.
func (a *account) briefly(ctx context.Context, timeout time.Duration, offline bool, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	a.watchdog.link, a.watchdog.timeout = &a.link, timeout
	a.backoffMax = min(max(timeout/6, time.Second), 30*time.Second) // leave time for several attempts
	var watching sync.WaitGroup
	// Opening the state may wait for other processes, which does not count against the timeout.
	a.link.onDial = sync.OnceFunc(func() { watching.Go(func() { a.watchdog.run(ctx, cancel) }) })
	defer watching.Wait()
	defer cancel(nil)
	c, hangUp, err := a.connect(ctx, cancel, func(err error) bool { return a.worthRetrying(err, offline) }, offline)
	if err != nil {
		return err
	}
	defer hangUp()
	a.watchdog.watch(c)
	a.watchdog.reset()
	err = do(ctx, c)
	if to := a.cardless.Load(); to != nil && err == nil {
		a.p.complain("sealed without post-quantum protection, because no card (published encryption keys) was found for %.8v; its client publishes one when it first connects", *to)
	}
	return err
}

// worthRetrying reports whether a command that should not wait for a missing relay tries again after err.
func (a *account) worthRetrying(err error, offline bool) bool {
	switch {
	case a.link.status().logins > 0:
		return true
	case errors.Is(err, transport.ErrRejected):
		return false
	}
	return offline && a.state != "" || !isNoRelay(err)
}

// isNoRelay reports whether a failed login suggests that no relay is at the address, as opposed to
// a slow or busy one.
func isNoRelay(err error) bool {
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return !network.Timeout()
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, transport.ErrMalformed) || errors.Is(err, frame.ErrMalformed)
}

// patiently calls do with a client that is connected again whenever the relay is
// lost, and from the start as soon as there is one. An interrupt is a good end.
func (a *account) patiently(interrupt context.Context, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithCancelCause(interrupt)
	defer cancel(nil)
	c, hangUp, err := a.connect(ctx, cancel, func(error) bool { return true }, false)
	if err == nil {
		defer hangUp()
		err = do(ctx, c)
	}
	if interrupt.Err() != nil {
		return nil
	}
	return err
}

// warnUnencrypted is called at most once.
func (a *account) warnUnencrypted(net.Addr) {
	if a.hasToken() && a.isWeb() || len(a.header) > 0 {
		a.p.complain("the token and headers are sent to %s unencrypted; use wss:// to keep them secret", a.address)
	}
	a.p.complain("the connection to %s is not encrypted: others on the network can see who writes to whom, and read --clear and --signed messages; use wss:// or tls:// if the relay supports it", a.address)
}
