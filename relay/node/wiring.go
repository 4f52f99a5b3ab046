package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/brepletter"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport/ws"
)

// derive copies the settings that the parts must agree on into their options.
func (c *Config) derive(listeners []*listener) {
	durable, key := inbox.IsDurable(c.Store.Inbox(), c.Durable), c.Identity.Public()

	c.Brep.Identity, c.Brep.Version, c.Brep.Durable = c.Identity, c.Version, durable
	c.Brep.SealedOnly, c.Brep.Advertise, c.Brep.Keepalive = c.SealedOnly, c.Advertise, c.Keepalive
	c.Brep.Logs = !c.NoLogs
	c.JSON.Identity, c.JSON.Version = c.Identity, c.Version
	c.Mailbox.Relay, c.Mailbox.TrustedProxies, c.Mailbox.Origins = &key, c.TrustedProxies, c.Origins
	c.UDP.MaxDatagram = c.JSON.DatagramBytes
	c.UDP.TrustedProxies = c.TrustedProxies
	if i := slices.IndexFunc(listeners, (*listener).isSTUN); i >= 0 {
		c.Brep.STUNPort, c.Limits = uint16(listeners[i].addr().(*net.TCPAddr).Port), withSTUNLimits(c.Limits)
	}
	if c.Brep.Transports == nil {
		c.Brep.Transports = transports(listeners, "brep")
	}
	if c.JSON.Transports == nil {
		c.JSON.Transports = transports(listeners, "json")
	}
	if c.Mesh == nil {
		return
	}

	m := *c.Mesh
	m.Identity, m.State, m.Durable = c.Identity, c.Store.State(), durable
	m.SealedOnly, m.Advertise, m.Logger = c.SealedOnly, c.Advertise, c.Logger
	if m.Dial == nil {
		m.Dial = ws.DialDirect
	}
	if m.AutoLink != nil {
		m.AutoLink = completeAutoLink(*m.AutoLink, listeners)
	}
	c.Mesh, c.Limits = &m, withLinkLimits(c.Limits, c.Brep.Limits().MessageBytes)
}

// transports returns the schemes at which a dialect is spoken.
func transports(listeners []*listener, dialect string) (schemes []string) {
	if len(listeners) == 0 || len(listeners) == 1 && listeners[0].isSTUN() {
		return []string{"ws"} // through Node.Handler
	}
	for _, l := range listeners {
		if !slices.Contains(schemes, l.scheme) && (l.isWeb() || l.Dialect == dialect) {
			schemes = append(schemes, l.scheme)
		}
	}
	return schemes
}

// withLinkLimits returns limits under which links carry the largest message that brep clients may
// send.
func withLinkLimits(l relay.Limits, defaultMessageBytes int) relay.Limits {
	if largest := l.Dialects["brep"].MessageBytes; largest > defaultMessageBytes {
		links := l.Dialects["mesh"]
		links.MessageBytes = max(links.MessageBytes, frame.EntryOverhead+largest)
		l.Dialects = maps.Clone(l.Dialects)
		l.Dialects["mesh"] = links
	}
	return l
}

// newServer returns the server of a derived Config, and its mesh or nil.
func newServer(c *Config) (*relay.Server, *mesh.Mesh) {
	srv := &relay.Server{
		Cluster: c.Cluster, Files: c.Files, Push: c.Push, WakeForEntries: c.WakeForEntries,
		Limits: c.Limits, Policy: c.Policy, Wake: c.Wake, Trace: c.Trace, Logger: c.Logger,
		OnLimit: c.OnLimit, DescribeLimit: c.DescribeLimit,
	}
	if c.Access != nil {
		srv.Authenticate = c.Access.Authenticate
	}
	if c.Guests {
		srv.AuthenticateSponsor = c.Access.(sponsorChecker).AuthenticateSponsor
	}
	if access, ok := c.Access.(pushChecker); ok {
		srv.Policy.Push = checkPushes(access, c.Policy.Push)
	}
	if c.Cluster == nil {
		srv.Inbox, srv.State = c.Store.Inbox(), c.Store.State()
	}
	if c.Mesh == nil {
		return srv, nil
	}
	m := mesh.New(c.Mesh)
	srv.Mesh, c.Brep.Mesh = m, m
	return srv, m
}

// A sponsorChecker is an Access that can admit guests.
type sponsorChecker interface {
	AuthenticateSponsor(ctx context.Context, sponsor string) (relay.Permit, error)
}

// A pushChecker is an Access that also decides on pushes.
type pushChecker interface {
	CheckPush(context.Context, relay.PushInfo) error
}

type pushHook = func(context.Context, relay.PushInfo) error

// checkPushes asks the Access, and then the policy's function, which may be nil.
func checkPushes(access pushChecker, policy pushHook) pushHook {
	return func(ctx context.Context, info relay.PushInfo) error {
		if err := access.CheckPush(ctx, info); err != nil || policy == nil {
			return err
		}
		return policy(ctx, info)
	}
}

// enforceSealedOnly extends Config.SealedOnly to the dialects that the program itself serves with srv.
func enforceSealedOnly(c *Config, srv *relay.Server) {
	if c.SealedOnly {
		host.OfServer(srv).IsCleartext = brepletter.IsCleartext
	}
}

// prepareStore does what must precede the server's first use of the Store.
func prepareStore(c *Config) error {
	if c.Cluster != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := inbox.CheckEncoding(ctx, c.Store.Inbox()); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	return moveFilesFromState(c)
}

// prepareState joins the cluster, if there is one, and makes the changes to the state that precede
// the first connection. After an error, the server need not be closed.
func prepareState(c *Config, srv *relay.Server) (err error) {
	if c.Cluster == nil {
		return forgetV2(c, srv.State)
	}
	defer func() {
		if err != nil {
			_ = srv.Close()
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), joinTime)
	defer cancel()
	if err = srv.Ready(); err == nil {
		err = statelock.ClaimClusterKey(ctx, srv.State, c.Identity.Public())
	}
	if err != nil {
		return fmt.Errorf("node: cannot join the cluster: %w", err)
	}
	return forgetV2(c, srv.State)
}

// joinTime limits the wait for other nodes that are starting.
const joinTime = time.Minute

// forgetV2 implements Config.ForgetV2.
func forgetV2(c *Config, state inbox.State) error {
	if state == nil {
		return nil
	}
	for _, key := range c.ForgetV2 {
		if err := state.Delete(context.Background(), brepstore.ExtendedBucket, string(key[:])); err != nil {
			return fmt.Errorf("node: cannot apply Config.ForgetV2: %w", err)
		}
	}
	return nil
}
