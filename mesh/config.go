package mesh

import (
	"context"
	"log/slog"
	"net"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/transport"
)

// A Config configures a [Mesh]. [New] makes a shallow copy, so the values it refers to must
// not be modified afterwards.
type Config struct {
	Identity *crypto.Identity // the relay's identity; required

	// Dial connects to the relay at a ws or wss URL. It must make all network connections through d, which
	// rejects forbidden IP addresses, and must not follow redirects or use a proxy. DialDirect of package
	// transport/ws meets these rules, and is the default in package relay/node. Dial is called
	// concurrently. If it is nil, the relay only accepts links.
	Dial func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error)

	// Peers lists the relays to stay linked with. They are always admitted, and are
	// redialled indefinitely, with backoff.
	Peers []Peer

	// Admission decides which other relays to link with. If nil, only Peers are admitted.
	Admission Admission

	// Advertise is the ws or wss URL at which other relays and clients reach this relay. If
	// empty, no address is announced.
	Advertise string

	// PrivateAddresses allows dialling private and loopback addresses, including those of
	// Peers.
	PrivateAddresses bool

	// AutoLink, if not nil, makes an open mesh work without advertised addresses or lasting keys.
	AutoLink *AutoLink

	// SealedOnly refuses unencrypted messages (DATA and SIGNED_DATA) from other relays, as
	// brep.Dialect.SealedOnly does for clients.
	SealedOnly bool

	// Durable declares that the server's inbox survives a crash. It is used only if the inbox does not
	// report that itself (see [inbox.IsDurable]); brep.Dialect.Durable must then have the same value. When
	// a durable relay transfers mail to a relay that is not durable, it keeps its copy until the mail has
	// been read.
	Durable bool

	// State persists the directory of relays, the set of clients known to use attachments, and
	// the copies of cards. If nil, they are lost at a restart. The recipients of stored mail are
	// read from the server's inbox instead, if it is an [inbox.Lister].
	State inbox.State

	// Logger receives events of interest to operators. If nil, [slog.Default] is used.
	Logger *slog.Logger
}

// AutoLink makes relays that have a common peer link with one another, at the IP addresses from which
// they reach that peer. Both relays and their common peer must set it. Peers that are configured
// without a key may then change their keys, and are redialled every few seconds. Package relay/node
// sets the fields that are zero.
type AutoLink struct {
	// Port is where this relay serves the path /brep without TLS. If it is zero, the relay dials
	// others but is not introduced to them.
	Port uint16

	// Dial is like Config.Dial, for the relays that a peer has introduced.
	Dial func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error)
}

// CheckAddress returns an error if address must not be dialled, as far as can be determined
// without resolving it. The address must be a ws or wss URL of at most 255 bytes, without
// user info or a fragment. Its host must be an IP address in standard notation or an ASCII
// name without punycode or a trailing dot.
//
// Private and loopback addresses are accepted only if private is true. Link-local,
// multicast, reserved and cloud metadata addresses are never accepted.
func CheckAddress(address string, private bool) error {
	return peering.CheckAddress(address, private)
}
