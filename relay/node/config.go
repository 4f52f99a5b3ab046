package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport/udp"
)

// A Store holds the messages and the state of a relay. *disk.DB implements it.
//
// A Node also uses these methods, if the Store has them. A wrapper keeps them by embedding the concrete type.
//
//	Files() blob.Store   see Config.Files
//	Err() error          the readiness check fails while it is not nil
//	Full() bool          the readiness check mentions it
//	Dir() string         the line that the Node logs at its start names it
//	Backup               see admin.Backupper
type Store interface {
	Inbox() inbox.Store // must not be nil
	State() inbox.State // if nil, state is kept in memory, and the inbox must not be durable
}

// An Access decides who may use a private relay. *access.Authenticator implements it. See
// relay.Server.Authenticate for the rules.
//
// [Node.Reload] also uses the method Reload() error, if the Access has it. Likewise, the method
// CheckPush(context.Context, relay.PushInfo) error is asked like relay.Policy.Push. With Config.Push, [New]
// requires one of the two.
type Access interface {
	Authenticate(context.Context, relay.Credentials) (relay.Permit, error)
}

// A Config configures a [Node]. It needs an Identity, and one of Store, Cluster and InMemory. Without any of the three, the
// Node serves only [Node.Dialer], as in tests. [New] makes a shallow copy, so the values that it refers to must not be
// modified afterwards.
type Config struct {
	// # Identity and storage
	//
	// Identity is the relay's identity. Clients remember its key, so keep it across restarts.
	Identity *crypto.Identity

	// Store holds messages for offline recipients, and the relay's state. The caller closes it after the Node has shut down.
	Store Store

	// InMemory takes the place of Store for a relay that may lose its messages, state and files at a restart.
	InMemory bool

	// Cluster, if not nil, makes the relay one of several nodes that share a database; see
	// docs/scaling.md. It takes the place of Store, and excludes Mesh. All nodes must have the same
	// Identity: the first one records its public key, and New refuses any other. The caller closes
	// the Cluster after the Node has shut down.
	Cluster cluster.Cluster

	// Files holds the contents of stored files. If nil, that is the result of the Store's method Files. A Store
	// without it gets files in its State, by default up to 1 GiB if it is declared durable, and New moves them out
	// once there is a durable store for them. Files are not moved between other stores. If messages are kept in
	// memory, so are files. A Cluster has no stored files unless this is set; use package blob/s3.
	//
	// Backups do not include a store that is set here. Brep.NoFiles turns files off.
	Files blob.Store

	// Durable declares that the Store's inbox survives a crash. It is needed only for an inbox
	// that is no [inbox.DurabilityReporter], and is an error if the inbox reports otherwise.
	Durable bool

	// # Who may connect
	//
	// Access, if not nil, makes the relay private: it is asked about every session and every mailbox
	// request, in addition to Contacts and Policy. The Mesh must then not be open to all relays.
	Access Access

	// Guests lets invitation links admit their holders to a private relay; see relay.Server.AuthenticateSponsor.
	// The Access must have a method of that name, as *access.Authenticator has.
	Guests bool

	// Origins lists the pages from which browsers may open a WebSocket, such as "https://example.org", or
	// "*" for all. If empty, any page may do so without cookies.
	//
	// A cookie may be a login. So a WebSocket, a mailbox request or a request for a public file that has one gets
	// status 403, unless its page is listed here, or has the host of the Host or X-Forwarded-Host header.
	Origins []string

	// ForgetV2 lists clients that may use handshake v1 again, although they have used v2 here. New
	// deletes the record of that, and the client's next v2 login restores it.
	ForgetV2 []crypto.PublicKey

	// # What the relay offers
	//
	// Contacts enables the mailbox dialect for these keys; mailbox.Open{} admits every key. If
	// nil, the mailbox is off.
	Contacts mailbox.Contacts

	// SealedOnly refuses unencrypted brep messages, from clients and from other relays. This holds for every
	// dialect that [Node.Server] serves, but not for the program's own calls of [relay.Server.Deliver].
	SealedOnly bool

	// NoLogs turns off the logs and hosted rosters of groups. What is stored of them expires unread.
	NoLogs bool

	// PublicFileLinks lets anybody who has the reference of a file that was uploaded as a link fetch it by HTTP, without
	// a session, and erase it if the reference has the token. Access is not asked about such a request. Bans and
	// blocks of its source apply, and the Policy is asked: Connect with the dialect "public-files", and then Join for a
	// download or Publish for an erasure, both in relay.RealmFile and with a zero From.
	//
	// The route is part of [Node.Handler]. For browsers, also mount demo.FileHandler and set Brep.FileLinks.
	PublicFileLinks bool

	// # The network
	//
	// Listeners are the addresses on which the Node itself listens. A Node that is only mounted
	// with [Node.Handler] needs none.
	Listeners []Listener

	// Advertise is the ws or wss URL at which clients and other relays reach this relay's brep
	// dialect, including any path prefix. If empty, no address is announced.
	Advertise string

	// TrustedProxies lists the proxies that may report a client's address, in X-Forwarded-For or,
	// with ProxyProtocol, in a PROXY protocol header on each of the Listeners except stun and udp.
	// Over udp, each port of such a proxy counts as a client.
	TrustedProxies []netip.Prefix
	ProxyProtocol  bool

	// Keepalive is how often clients get a sign of life, between 1 and 30 seconds. Native clients
	// reconnect when three have been missed, and proxies can have a short idle timeout. The default is
	// 4 seconds with a Cluster. Otherwise there is only a ping every 30 seconds.
	Keepalive time.Duration

	// # The mesh and the dialects
	//
	// Mesh, if not nil, links the relay with others. If its Dial is nil, WebSocket is used.
	//
	// Here and in the next five fields, New fills in what the parts must agree on: identity, state,
	// durability, SealedOnly, Advertise, version, proxies and logger. Setting those is an error.
	Mesh *mesh.Config

	// Options of the dialects, and of udp listeners.
	Brep    brep.Dialect
	JSON    jsonmsg.Dialect
	Blind   blind.Dialect
	Mailbox mailbox.Options
	UDP     udp.Options

	// # Limits, hooks and logging
	//
	// These are the fields of the same names in [relay.Server]. Messages from other relays are
	// stored under the inbox limits of brep.
	Limits         relay.Limits
	Policy         relay.Policy
	Wake           func(context.Context, relay.Address) error
	WakeForEntries bool
	Push           relay.Pusher
	Trace          *relay.Trace
	OnLimit        func(dialect, limit string)
	DescribeLimit  func(dialect, limit string) (name, remedy string)
	Logger         *slog.Logger

	// # Operation
	//
	// Version is reported to clients that ask for the relay's capabilities.
	Version string

	// AdminSocket, if not empty, is the path of a Unix socket for sotto admin. Only the user that runs
	// the relay can open it. See docs/access.md.
	AdminSocket string

	// Reloaders are called by [Node.Reload] on any node of the Cluster. Each reads something again, such as a
	// certificate, and keeps the previous version if it fails.
	Reloaders []func() error

	// DrainTimeout limits the shutdown that [Node.Run] performs. The default is 30 seconds.
	DrainTimeout time.Duration

	// Remedy, if not nil, replaces the advice that is logged when a client wants a dialect that is
	// not spoken where it connected. It lets a program name its own settings instead of these.
	// scheme is the listener's, and dialect is brep, json, blind, mailbox, or http for an HTTP
	// request to a stream listener. The advice for mailbox is also sent to the client.
	// With invitation-page or download-page in place of a dialect, the advice is shown to a browser
	// that has opened a link whose page is not served.
	Remedy func(scheme, dialect string) string
}

// memoryStore is the Store of a Config that has neither Store nor Cluster.
type memoryStore struct{ inbox inbox.Store }

func (s memoryStore) Inbox() inbox.Store { return s.inbox }
func (memoryStore) State() inbox.State   { return nil }

func (c Config) withDefaults() Config {
	switch {
	case c.Store != nil:
	case c.Cluster != nil:
		c.Store = c.Cluster
	default:
		c.Store = memoryStore{inbox.NewMemory(nil)}
	}
	if c.Cluster != nil {
		c.Keepalive = cmp.Or(c.Keepalive, 4*time.Second)
	}
	c.chooseFiles()
	if c.Remedy == nil {
		c.Remedy = defaultRemedy
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 30*time.Second)
	return c
}

func (c *Config) hasDurableState() bool {
	return c.Cluster != nil || c.Store.State() != nil && inbox.IsDurable(c.Store.Inbox(), c.Durable)
}

var errNoStore = errors.New("a restart would lose the messages that the relay has confirmed; " +
	"set Config.Store, such as to the result of disk.Open, or Config.Cluster, or accept the loss with Config.InMemory")

// lacksStore reports whether the Node may serve only its Dialer. c does not have its defaults yet.
func (c *Config) lacksStore() bool { return c.Store == nil && c.Cluster == nil && !c.InMemory }

// checkStorage refuses what does not go with the choice of Store, Cluster or InMemory. c does not have its defaults yet.
func (c *Config) checkStorage() error {
	switch {
	case c.lacksStore() && (len(c.Listeners) > 0 || c.Mesh != nil):
		return errNoStore
	case c.InMemory && (c.Store != nil || c.Cluster != nil):
		return errors.New("Config.InMemory cannot be combined with Config.Store or Config.Cluster; set only one of them")
	case c.Cluster == nil:
	case c.Store != nil:
		return errors.New("Config.Cluster cannot be combined with Config.Store; the cluster's database is the store")
	case c.Mesh != nil:
		return errors.New("Config.Cluster cannot be combined with Config.Mesh, because other relays keep only one link per key")
	}
	return nil
}

// check reports the first mistake in c, which has its defaults.
func (c *Config) check() error {
	return cmp.Or(c.checkFields(), c.checkFiles(), c.checkDerived(), c.checkOrigins(), c.checkMesh(), c.checkLimits())
}

func (c *Config) checkFields() error {
	_, admitsGuests := c.Access.(sponsorChecker)
	_, checksPushes := c.Access.(pushChecker)
	switch store := c.Store.Inbox(); {
	case c.Identity == nil:
		return errors.New("Config.Identity is required; see crypto.LoadOrCreateIdentity")
	case store == nil:
		return errors.New("Config.Store has no inbox")
	case c.Durable && !inbox.IsDurable(store, true):
		return errors.New("Config.Durable is set, but the inbox does not survive a crash; use a Store such as that of package inbox/disk")
	case c.Cluster == nil && c.Store.State() == nil && inbox.IsDurable(store, c.Durable):
		return errors.New("Config.Store has a durable inbox but no State, so a restart would lose its bans, cards and records; " +
			"return one from its method State, such as that of the disk.DB")
	case c.Guests && !admitsGuests:
		return errors.New("Config.Guests requires a Config.Access with the method AuthenticateSponsor; see package access")
	case c.Push != nil && c.Access != nil && !checksPushes && c.Policy.Push == nil:
		return errors.New("Config.Push requires a Config.Access with the method CheckPush, or Config.Policy.Push; " +
			"otherwise users who are no longer admitted would still get pushes")
	case c.Mailbox.Strict && c.Contacts == nil:
		return errors.New("Config.Mailbox.Strict requires Config.Contacts")
	case c.PublicFileLinks && (c.Files == nil || c.Brep.NoFiles):
		return errors.New("Config.PublicFileLinks requires stored files; set Config.Files, and not Config.Brep.NoFiles")
	case c.Brep.RequireV2 && len(c.ForgetV2) > 0:
		return errors.New("Config.ForgetV2 cannot be combined with Config.Brep.RequireV2")
	case c.ProxyProtocol && (len(c.TrustedProxies) == 0 || len(c.Listeners) == 0):
		return errors.New("Config.ProxyProtocol requires Config.TrustedProxies and Config.Listeners")
	case c.DrainTimeout < 0:
		return errors.New("Config.DrainTimeout must not be negative")
	case c.Keepalive != 0 && (c.Keepalive < time.Second || c.Keepalive > 30*time.Second):
		return errors.New("Config.Keepalive must be between 1 and 30 seconds")
	}
	if c.Advertise != "" {
		if err := mesh.CheckAddress(c.Advertise, true); err != nil {
			return fmt.Errorf("invalid Config.Advertise: %w", err)
		}
	}
	return nil
}

// checkDerived refuses a second value for a setting that New passes to several parts.
func (c *Config) checkDerived() error {
	m := cmp.Or(c.Mesh, new(mesh.Config))
	for _, f := range []struct {
		isSet        bool
		name, source string
	}{
		{c.Brep.Identity != nil, "Brep.Identity", "Identity"},
		{c.Brep.SealedOnly, "Brep.SealedOnly", "SealedOnly"},
		{c.Brep.Logs, "Brep.Logs", "NoLogs"},
		{c.Brep.Durable, "Brep.Durable", "Store"},
		{c.Brep.Advertise != "", "Brep.Advertise", "Advertise"},
		{c.Brep.Version != "", "Brep.Version", "Version"},
		{c.Brep.Keepalive != 0, "Brep.Keepalive", "Keepalive"},
		{c.Brep.STUNPort != 0, "Brep.STUNPort", "Listeners"},
		{c.Brep.Mesh != nil, "Brep.Mesh", "Mesh"},
		{c.JSON.Identity != nil, "JSON.Identity", "Identity"},
		{c.JSON.Version != "", "JSON.Version", "Version"},
		{c.Mailbox.Relay != nil, "Mailbox.Relay", "Identity"},
		{c.Mailbox.TrustedProxies != nil, "Mailbox.TrustedProxies", "TrustedProxies"},
		{c.Mailbox.Origins != nil, "Mailbox.Origins", "Origins"},
		{c.UDP.MaxDatagram != 0, "UDP.MaxDatagram", "JSON.DatagramBytes"},
		{c.UDP.TrustedProxies != nil, "UDP.TrustedProxies", "TrustedProxies"},
		{c.UDP.Demux != nil, "UDP.Demux", "JSON"},
		{c.UDP.Answer != nil, "UDP.Answer", "JSON"},
		{m.Identity != nil, "Mesh.Identity", "Identity"},
		{m.SealedOnly, "Mesh.SealedOnly", "SealedOnly"},
		{m.Durable, "Mesh.Durable", "Store"},
		{m.State != nil, "Mesh.State", "Store"},
		{m.Advertise != "", "Mesh.Advertise", "Advertise"},
		{m.Logger != nil, "Mesh.Logger", "Logger"},
	} {
		if f.isSet {
			return fmt.Errorf("do not set Config.%s; it follows from Config.%s", f.name, f.source)
		}
	}
	return nil
}

// checkOrigins refuses origins that would match no page.
func (c *Config) checkOrigins() error {
	for i, origin := range c.Origins {
		if origin == httpconn.AnyOrigin {
			continue
		}
		u, err := url.Parse(origin)
		if err != nil || u.Scheme == "" || u.Hostname() == "" || u.Host[0] == '*' || *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
			return fmt.Errorf("Config.Origins[%d] must be a scheme and a host, such as https://example.org", i)
		}
	}
	return nil
}

// checkMesh refuses peers that would never be dialled, and a way into a private relay.
func (c *Config) checkMesh() error {
	if c.Mesh == nil {
		return nil
	}
	switch c.Mesh.Admission.(type) {
	case mesh.Open, *mesh.Open:
		if c.Access != nil {
			return errors.New("Config.Access cannot be combined with an open mesh, which any stranger's relay could join; list the relays in Config.Mesh")
		}
	}
	for i, p := range c.Mesh.Peers {
		if err := mesh.CheckAddress(p.Address, true); err != nil {
			return fmt.Errorf("invalid Config.Mesh.Peers[%d]: %w", i, err)
		}
		if mesh.CheckAddress(p.Address, c.Mesh.PrivateAddresses) != nil {
			return fmt.Errorf("Config.Mesh.Peers[%d] has a private or loopback address; set Config.Mesh.PrivateAddresses", i)
		}
	}
	return nil
}

// checkLimits refuses a burst that the largest json message would never pass. The other dialects
// delay such a message instead.
func (c *Config) checkLimits() error {
	if l := c.Limits.WithDefaults().ForDialect(c.JSON); l.ByteRate > 0 && l.MessageBytes > l.ByteBurst {
		return fmt.Errorf(`Config.Limits.Dialects["json"].ByteBurst is %d, but must be at least %d for the largest message to pass`, l.ByteBurst, l.MessageBytes)
	}
	return nil
}

// warnOfUnknownDialects logs limits that are probably misspelled. They are no error, because they may
// be for a dialect that the program serves itself.
func (c *Config) warnOfUnknownDialects() {
	for name := range c.Limits.Dialects {
		if !slices.Contains([]string{"brep", "json", "blind", "mailbox", "mesh", "stun"}, name) {
			c.Logger.Warn("node: Config.Limits.Dialects names a dialect other than brep, json, blind, mailbox, mesh and stun", "name", name)
		}
	}
}
