// Package nats carries a cluster's live traffic over core NATS instead of its database. It wraps a
// [cluster.Cluster] and changes only the path of Member.Send. Membership, the ordered bus and the
// stores stay where they are; see docs/scaling.md.
//
// Two nodes use NATS while they hear each other's heartbeats there, and the bus otherwise. So NATS
// may fail at any time, and nodes that do not use it can belong to the same cluster.
//
// Heartbeats are sent five times a second and must confirm both directions, so a failed connection
// loses at most 0.7 s of traffic. Each membership publishes a random secret in a set of the cluster,
// sealed with a key derived from the identity. Its subject, and the keys of each pair of nodes, derive
// from those secrets.
package nats

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
)

const reconnectWait = 500 * time.Millisecond

// Options configures [Wrap]. A nil *Options is equivalent to the zero value.
type Options struct {
	// Logger receives changes of the connection, and errors that the server reports. If nil,
	// nothing is logged.
	Logger *slog.Logger
}

// A Cluster is a [cluster.Cluster] with a connection to NATS. It is safe for concurrent use.
type Cluster struct {
	inner cluster.Cluster
	vault *crypto.Vault
	conn  atomic.Pointer[nats.Conn] // replaced by redial

	redialing *task

	connected                            atomic.Bool // conn's own state is behind a lock that it holds during I/O
	sentNATS, sentBus, received, dropped atomic.Uint64
	rejected                             atomic.Uint64
}

var _ cluster.Cluster = (*Cluster)(nil)

// Wrap connects to NATS, and keeps reconnecting until Close. urls is a comma-separated list of URLs
// of the form nats://USER:PASSWORD@HOST:PORT, or tls://. The user must be allowed to publish and
// subscribe to "sotto.*". id is the identity that all nodes share. Errors never contain credentials.
//
// A malformed URL or a refusal by the server is an error. A server that cannot be reached or does
// not answer is only logged, so that nodes can start while NATS is down.
func Wrap(c cluster.Cluster, urls string, id *crypto.Identity, o *Options) (*Cluster, error) {
	if c == nil || id == nil {
		return nil, errors.New("nats: a cluster and an identity are required")
	}
	hosts, err := checkURLs(urls)
	if err != nil {
		return nil, err
	}
	w := &Cluster{inner: c}
	if w.vault, err = id.Vault(); err != nil {
		return nil, err
	}
	log := cmp.Or(cmp.Or(o, new(Options)).Logger, slog.New(slog.DiscardHandler))
	onConnect := func(*nats.Conn) {
		w.connected.Store(true)
		log.Info("connected to NATS")
	}
	w.connected.Store(true)
	closed := make(chan struct{}, 1)
	options := []nats.Option{
		nats.Name("sotto"),
		nats.MaxReconnects(-1),
		nats.ReconnectWait(reconnectWait),
		nats.IgnoreAuthErrorAbort(),
		nats.ReconnectBufSize(-1), // fail at once, so that the bus is used
		nats.FlusherTimeout(time.Second),
		nats.ReconnectOnFlusherError(),
		nats.PingInterval(2 * time.Second),
		nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			w.connected.Store(false)
			log.Warn("disconnected from NATS; live traffic uses the database", "error", err)
		}),
		nats.ReconnectHandler(onConnect),
		nats.ClosedHandler(func(conn *nats.Conn) {
			w.connected.Store(false)
			log.Warn("the connection to NATS was closed; dialing again", "error", conn.LastError())
			closed <- struct{}{} // never blocks, since there is only one connection at a time
		}),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { log.Warn("NATS reports an error", "error", err) }),
	}
	dialPatiently := func() (*nats.Conn, error) {
		return nats.Connect(urls, append(options, nats.RetryOnFailedConnect(true), nats.ConnectHandler(onConnect))...)
	}
	conn, err := nats.Connect(urls, options...)
	switch {
	case err == nil:
		// After any other error, the connection is replaced like one that breaks later.
		if err := checkPermissions(conn); isRefusal(err) {
			conn.Close()
			return nil, fmt.Errorf("cannot use NATS at %s; the user must be allowed to publish and subscribe to %s*: %w",
				hosts, subjectPrefix, err)
		}
	case !isRefusal(err):
		log.Warn("cannot reach NATS; live traffic uses the database until it answers", "hosts", hosts, "error", err)
		w.connected.Store(false)
		conn, err = dialPatiently()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot connect to NATS at %s: %w", hosts, err)
	}
	w.conn.Store(conn)
	ctx, stop := context.WithCancel(context.Background())
	w.redialing = &task{stop: stop}
	w.redialing.Go(func() { w.redial(ctx, closed, dialPatiently) })
	return w, nil
}

// A task is a goroutine that can be stopped and awaited.
type task struct {
	sync.WaitGroup
	stop context.CancelFunc
}

// redial dials a new connection whenever nats.go has closed the current one permanently. nats.go does so when the
// server reports an error that it does not know.
func (c *Cluster) redial(ctx context.Context, closed <-chan struct{}, dial func() (*nats.Conn, error)) {
	for {
		if chans.Await(ctx, closed) != nil {
			return
		}
		for retry.Sleep(ctx, reconnectWait) {
			conn, err := dial()
			if err == nil {
				c.conn.Store(conn)
				break
			}
		}
	}
}

// isRefusal reports whether an error calls for another configuration, and not just another attempt.
func isRefusal(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, ok := errors.AsType[*net.OpError](err)
	alert := ok && op.Op == "remote error" // of TLS
	return untrusted || alert || slices.ContainsFunc([]error{
		nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired,
		nats.ErrPermissionViolation, nats.ErrMaxSubscriptionsExceeded, nats.ErrSecureConnWanted,
	}, func(refusal error) bool { return errors.Is(err, refusal) })
}

// checkURLs returns the hosts of the URLs. Its errors quote nothing, because in a malformed URL any
// part may be a password or a token.
func checkURLs(urls string) (hosts string, err error) {
	var all []string
	for text := range strings.SplitSeq(urls, ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || !slices.Contains([]string{"nats", "tls"}, u.Scheme) || u.Hostname() == "" ||
			strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
			return "", errors.New("the NATS URL must have the form nats://USER:PASSWORD@HOST:PORT or tls://USER:PASSWORD@HOST:PORT, " +
				"with special characters in the password percent-encoded")
		}
		all = append(all, u.Host)
	}
	return strings.Join(all, ", "), nil
}

// checkPermissions uses a subject once. The server reports a refusal before it answers the flush.
func checkPermissions(conn *nats.Conn) error {
	sub, err := conn.SubscribeSync(subjectPrefix + rand.Text())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := conn.Publish(sub.Subject, nil); err != nil {
		return err
	}
	if err := conn.FlushTimeout(nats.DefaultTimeout); err != nil {
		return err
	}
	return conn.LastError()
}

// Inbox returns the store of the wrapped cluster itself, with all its optional methods.
func (c *Cluster) Inbox() inbox.Store { return c.inner.Inbox() }

// State returns the State of the wrapped cluster itself.
func (c *Cluster) State() inbox.State { return c.inner.State() }

// Full reports whether the wrapped cluster has a method Full that returns true, for relay/node.
func (c *Cluster) Full() bool {
	store, ok := c.inner.(interface{ Full() bool })
	return ok && store.Full()
}

// Join implements [cluster.Cluster]. It succeeds while NATS is down, too.
func (c *Cluster) Join(ctx context.Context) (cluster.Member, error) {
	inner, err := c.inner.Join(ctx)
	if err != nil {
		return nil, err
	}
	m, err := newMember(c, inner)
	if err != nil {
		inner.Leave()
		return nil, err
	}
	return m, nil
}

// Close closes the connection to NATS, but not the wrapped cluster. A membership continues on the
// bus. Close may be called more than once.
func (c *Cluster) Close() error {
	c.redialing.stop()
	c.redialing.Wait()
	c.conn.Load().Close()
	c.connected.Store(false)
	return nil
}

// Stats counts the payloads of Member.Send since Wrap.
type Stats struct {
	Connected bool // to a NATS server

	SentNATS uint64
	SentBus  uint64
	Received uint64 // over NATS
	Dropped  uint64 // arrived over NATS faster than the node could receive them
	Rejected uint64 // messages that were malformed, forged or replayed
}

// Stats returns the state of the connection and the counters.
func (c *Cluster) Stats() Stats {
	return Stats{
		Connected: c.connected.Load(),
		SentNATS:  c.sentNATS.Load(),
		SentBus:   c.sentBus.Load(),
		Received:  c.received.Load(),
		Dropped:   c.dropped.Load(),
		Rejected:  c.rejected.Load(),
	}
}
