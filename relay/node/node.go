package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/adminsocket"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport/udp"
)

// requestTime is how much of a shutdown HTTP requests may take.
const requestTime = 5 * time.Second

// A Node is a running relay. Its methods may be called concurrently.
type Node struct {
	srv          *relay.Server
	dialects     map[string]relay.Dialect
	mesh         *mesh.Mesh // nil if there is none
	health       *health
	mailbox      *trackedRoute
	files        *trackedRoute // nil without public links
	handler      http.Handler
	listeners    []*listener
	admin        *admin.Admin
	adminSocket  *adminsocket.Socket // nil if there is none
	drainTimeout time.Duration
	log          *slog.Logger
	noStore      error // not nil if the Node serves only its Dialer

	tasks sync.WaitGroup          // the listeners and the mesh
	alive context.Context         // ends when a task fails, or after a shutdown
	end   context.CancelCauseFunc // with the failure, or nil
}

// New checks c and starts a relay: when it returns, the listeners accept connections and the mesh
// is dialling its peers. It fails if the relay cannot join Config.Cluster. The caller must end the
// Node with Run, Shutdown or Close.
func New(c Config) (*Node, error) {
	conflict := c.checkStorage()
	given := c
	c = c.withDefaults()
	if err := cmp.Or(conflict, c.check()); err != nil {
		return nil, fmt.Errorf("node: %w", err)
	}
	if err := prepareStore(&c); err != nil {
		return nil, err
	}
	adminSocket, err := openAdminSocket(&c)
	if err != nil {
		return nil, err
	}
	listeners, err := openListeners(&c)
	if err != nil {
		adminSocket.Close()
		return nil, err
	}
	c.derive(listeners)
	c.warnOfUnknownDialects()

	n := &Node{listeners: listeners, adminSocket: adminSocket, drainTimeout: c.DrainTimeout, log: c.Logger}
	if given.lacksStore() {
		n.noStore = fmt.Errorf("node: %w", errNoStore)
	}
	limitHits := countLimitHits(&c)
	n.srv, n.mesh = newServer(&c)
	n.dialects = c.dialects()
	if err := prepareState(&c, n.srv); err != nil {
		closeListeners(listeners)
		adminSocket.Close()
		return nil, err
	}
	enforceSealedOnly(&c, n.srv)
	host.OfServer(n.srv).Reloaders.Store(new(reloaders(&c)))
	n.alive, n.end = context.WithCancelCause(context.Background())
	n.health = &health{load: n.srv.Load, joined: n.srv.Ready, bans: n.srv.CheckBans, store: c.Store}
	e := newEntrances(&c, n.srv, n.health)
	n.mailbox, n.files = e.mailbox, e.files
	n.handler = e.router("the relay's handler", "ws", "brep")
	if n.mesh != nil {
		n.start("the mesh", func() error { return n.mesh.Run(context.Background(), n.srv) })
	}
	for _, l := range listeners {
		n.start("the listener "+l.String(), e.prepare(l))
	}
	n.logDroppedDatagrams()
	n.startAdmin(&c, limitHits)
	c.logSummary(&given)
	return n, nil
}

// start runs a task that should last until the shutdown.
func (n *Node) start(name string, task func() error) {
	n.tasks.Go(func() {
		if err := task(); err != nil && !n.health.draining.Load() {
			n.log.Error(name+" has failed; restart the relay", "err", err)
			n.health.failed.Store(true)
			n.end(fmt.Errorf("node: %s has failed: %w", name, err))
		}
	})
}

// Handler returns the relay's HTTP handler. It looks only at the end of a request's path, so it
// can be mounted under any prefix, with or without [http.StripPrefix]:
//
//	.../brep, .../json, .../blind   WebSocket, in that dialect
//	.../relay/store and so on       the mailbox
//	.../file/ID                     a stored file, with Config.PublicFileLinks
//	.../healthz, .../readyz         see [Node.Health]
//	.../demo/, .../file/            how to use a link, unless package demo serves its page in front
//
// A WebSocket at any other path speaks brep.
//
// Handler panics if the Config has none of Store, Cluster and InMemory.
func (n *Node) Handler() http.Handler {
	if n.noStore != nil {
		panic(n.noStore)
	}
	return n.handler
}

// Health returns a handler with only the health checks, for a separate port. A path that ends in
// /healthz succeeds while the process works. One that ends in /readyz gets status 503 while the
// relay is shutting down, overloaded or out of its cluster, or once its store, mesh or a listener has
// failed.
func (n *Node) Health() http.Handler { return n.health }

// Server returns the core of the relay. Its fields must not be modified. To serve connections with the
// Node's settings, use [Node.Serve] and [Node.Dialer] instead of the Server's methods.
func (n *Node) Server() *relay.Server { return n.srv }

// Mesh returns the relay's part of the mesh, or nil if Config.Mesh is nil. It is already running.
func (n *Node) Mesh() *mesh.Mesh { return n.mesh }

// URLs returns the URL of each of Config.Listeners, with the port that it is bound to.
func (n *Node) URLs() (urls []string) {
	for _, l := range n.listeners {
		urls = append(urls, l.boundURL())
	}
	return urls
}

// UDPListeners returns the udp listeners, for reading their statistics.
func (n *Node) UDPListeners() (all []*udp.Listener) {
	for _, l := range n.listeners {
		if l.datagrams != nil {
			all = append(all, l.datagrams)
		}
	}
	return all
}

// Reload calls Config.Reloaders, reads the files of Config.Contacts and Config.Access again, and ends the
// sessions that are no longer admitted. It continues after a failure, and returns the errors joined by
// [errors.Join]. It is also an error if the Access fails to decide on a session; see [relay.Server.Reauthenticate].
//
// In a cluster, every node does all this, and Reload returns nil only if each has confirmed it within 30 s. A node that is
// out of the cluster has no sessions, and reloads when it has joined again.
func (n *Node) Reload() error { return host.OfServer(n.srv).Reload() }

// Run waits until ctx is done, a listener or the mesh fails, or the Node has been shut down. It
// then shuts the Node down within Config.DrainTimeout, and returns the failure or nil. The relay
// works without Run; a failure then shows in the log and the readiness check.
func (n *Node) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.alive.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.drainTimeout)
	defer cancel()
	finished := context.Cause(n.alive) == context.Canceled
	if !finished && n.Shutdown(ctx) != nil {
		n.log.Warn("the drain timeout has passed; messages that were still queued have been stored", "timeout", n.drainTimeout)
	}
	if err := context.Cause(n.alive); err != context.Canceled {
		return err
	}
	return nil
}

// Shutdown closes the listeners, ends the mailbox's long polls, and drains the server as
// [relay.Server.Shutdown] does: queued messages are written until ctx is done, and the rest are
// stored. It returns ctx.Err() once all goroutines of the Node have ended. It may be called again.
func (n *Node) Shutdown(ctx context.Context) error {
	n.health.draining.Store(true)
	closeListeners(n.listeners)
	n.endRequests(ctx)
	err := n.srv.Shutdown(ctx)
	n.adminSocket.Close() // last, so that the operator can watch the drain
	n.tasks.Wait()
	n.end(nil)
	return err
}

// Close is like Shutdown, but stores queued messages without trying to write them. It always
// returns nil.
func (n *Node) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Shutdown(ctx)
	return nil
}

// endRequests ends HTTP requests. That comes first, because the mailbox needs the server to remove
// the blobs that it has sent.
func (n *Node) endRequests(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	n.mailbox.shutdown(ctx)
	if n.files != nil {
		n.files.shutdown(ctx)
	}
	for _, l := range n.listeners {
		if l.web != nil {
			_ = l.web.Shutdown(ctx)
			_ = l.web.Close()
		}
	}
}
