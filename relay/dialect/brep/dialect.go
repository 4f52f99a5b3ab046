package brep

import (
	"errors"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

// A Dialect is the server side of brep, and implements relay.Dialect. It may be copied and
// shared between listeners, but must not be modified while a server uses it.
type Dialect struct {
	// Identity is the relay's identity, whose public key is K_r in the handshake. It is
	// required.
	Identity *crypto.Identity

	// RequireV2 refuses clients that speak v1 only. They are closed with 1008.
	RequireV2 bool

	// SealedOnly refuses the unencrypted types DATA and SIGNED_DATA with CodeDenied. Refusals
	// are counted; a legacy session is not notified. Publications are not affected. On the server
	// of a node whose Config has SealedOnly, it counts as set.
	SealedOnly bool

	// Durable declares that the server's inbox survives a crash, which lets clients discard a
	// message at the receipt "stored" (spec native.md, "Delivery"). It is needed only for a store
	// that is no inbox.DurabilityReporter, and is ignored for those of this module.
	Durable bool

	// PresenceQueries lets clients ask whether a key is connected here (QUERY_CLIENT).
	// Otherwise the answer is always "not found", except to a client that has logged in with
	// the relay's own key.
	PresenceQueries bool

	// Logs lets groups keep their rosters and encrypted logs in the server's inbox (spec logs.md). It has
	// no effect on a server without one.
	Logs bool

	// NoFiles turns off stored files (spec files.md), which are otherwise offered if the server has a store
	// for them. Those that it has expire unread.
	NoFiles bool

	// FileLinks tells clients that this host has a download page for stored files, below the relay's URL at file/.
	FileLinks bool

	// InUse selects what happens when a key that is already connected logs in again. By
	// default the newer session takes over (spec brep.md, "Data frames").
	InUse relay.InUse

	// STUNPort, if not zero, is announced to clients as the TCP port at which this host answers STUN.
	STUNPort uint16

	// Version and Transports are reported in response to a capabilities request.
	Version    string
	Transports []string

	// Advertise is the relay's public address, at most 255 bytes of UTF-8. If not empty, it is
	// included in responses to REQUEST_SERVERS.
	Advertise string

	// Mesh handles links with other relays. If nil, their connections are refused.
	Mesh Mesh

	// PingInterval is the time between PINGs to extended sessions, for transports that do not
	// detect a dead peer themselves. Use 30 s for TCP (spec brep.md, "Errors seen by a peer").
	// A session is closed after 2.5 to 3 intervals without a frame. Zero disables PINGs.
	PingInterval time.Duration

	// Keepalive, if positive, is how often extended sessions get a sign of life. Clients are told so,
	// and reconnect when three have been missed (spec brep.md, "Timeouts").
	Keepalive time.Duration
}

var _ relay.Dialect = Dialect{}

// Forms of a message, and of what a session takes.
const (
	formLegacy   = frame.FormLegacy
	formExtended = frame.FormExtended
)

// readyTimeout is how long a handshake may take (spec brep.md, "Handshake v1").
const readyTimeout = 10 * time.Second

// Name returns "brep".
func (Dialect) Name() string { return "brep" }

// Limits returns the defaults of spec brep.md, "Frame", and spec inbox.md, and for
// rooms, topics and games those of spec json.md.
func (Dialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{
		MessageBytes:     frame.BrepHeaderSize + 4<<20,
		UnreadyBytes:     1 << 10, // a v2 answer has 217 bytes
		ReadyTimeout:     readyTimeout,
		MessageRate:      10_000,
		PublicationRate:  200,
		MessageBurst:     400,
		ByteRate:         16 << 20,
		ByteBurst:        32 << 20,
		Groups:           50,
		GroupMembers:     10_000,
		Subscriptions:    100,
		ShortFilters:     12, // so that each of the 1,024 logs that a session may read can have a topic
		Matches:          10,
		ControlBytes:     256 << 10, // a recipient that goes causes a window of receipts and more
		InboxMessages:    10_000,
		InboxBytes:       64 << 20,
		InboxPerSender:   1_000,
		InboxSenderBytes: 32 << 20,
		InboxTTL:         7 * 24 * time.Hour,

		PublicationRecipients: 1_000, // One source may connect this many clients.
	}
}

var (
	errNoIdentity = errors.New("brep: Dialect.Identity is required")
	errAdvertise  = errors.New("brep: Dialect.Advertise is longer than 255 bytes or not UTF-8")
)

// NewSession starts a session by sending the handshake challenge. It fails if Identity is nil,
// Advertise is invalid, or the random source fails.
func (d Dialect) NewSession(p *relay.Port) (relay.Session, error) {
	switch {
	case d.Identity == nil:
		return nil, errNoIdentity
	case len(d.Advertise) > 255 || !utf8.ValidString(d.Advertise):
		return nil, errAdvertise
	}
	server, _ := host.Of(p)
	if server.IsCleartext != nil {
		d.SealedOnly = true
	}
	s := &session{peerConn: peerConn{dialect: d, port: p}}
	cfg := &handshake.AcceptorConfig{
		Identity:  d.Identity,
		RequireV2: d.RequireV2,
		AllowV1:   s.allowV1,

		AllowSecondary: true,
		AllowStandby:   true,
		AllowWorkers:   server.Inbox != nil,
		RequestToken:   p.Info().Value(transport.TokenKey) == nil,
	}
	if p.Durable(d.Durable) {
		cfg.Features |= handshake.FeatureDurable
	}
	if server, _ := host.Of(p); d.Mesh == nil && !server.HasMesh { // the relays of a mesh verify receipts, which needs signatures
		cfg.Features |= handshake.FeatureReceiptTokens
	}
	if d.Mesh != nil {
		cfg.AdmitRelay = d.Mesh.Admits
	}
	if m, ok := d.Mesh.(checkingMesh); ok {
		m.CheckDialect(d.Identity.Public(), d.Advertise, d.SealedOnly)
	}
	a, err := handshake.NewAcceptor(cfg)
	if err != nil {
		return nil, err
	}
	s.acceptor = a
	p.Reply(transport.Binary, a.Challenge().Append(nil))
	return s, nil
}

// Render appends m to buf, encoded for a legacy or an extended session
// (spec brep.md, "Byte for byte"). It changes only the flags, the ID, and the type of a
// publication. It returns relay.ErrUnfit if the session cannot carry the frame.
//
// For an extended session, a message's flags and ID come from m.Flags and m.ID rather than
// m.Data, which may have been rendered for a legacy session that ended before writing it. For
// a legacy sender they are zero and a random ID assigned on arrival.
func (Dialect) Render(buf []byte, form uint8, m *relay.Message) (transport.Kind, []byte, error) {
	if len(m.Data) < frame.BrepHeaderSize || form == formLegacy && !isLegacyType(typeOf(m.Data)) {
		return 0, buf, relay.ErrUnfit
	}
	buf = append(buf, m.Data...)
	header := buf[len(buf)-len(m.Data):]
	flags, id := &header[frame.BrepFlagsOffset], header[frame.BrepIDOffset:][:len(m.ID)]
	switch typ := typeOf(m.Data); {
	case typ == frame.TypePublish || typ == frame.TypeRoomSend:
		header[frame.BrepTypeOffset] = byte(publishedAs(typ))
		*flags = m.Flags & frame.FlagHops
		if m.Retained {
			*flags |= frame.FlagRetain
		} else if typ == frame.TypePublish && m.Flags&frame.FlagRetain != 0 {
			*flags |= frame.FlagRetains
		}
	case form == formExtended:
		*flags = m.Flags
		copy(id, m.ID[:])
	case m.Form == formExtended:
		*flags = 0
		clear(id)
	}
	return transport.Binary, buf, nil
}

// publishedAs returns the type that a publication is sent on as.
func publishedAs(t frame.Type) frame.Type {
	if t == frame.TypePublish {
		return frame.TypeMessage
	}
	return frame.TypeRoomMessage
}

func typeOf(encoded []byte) frame.Type { return frame.Type(encoded[frame.BrepTypeOffset]) }

// isLegacyType says whether version 1 has the frame type.
func isLegacyType(t frame.Type) bool {
	return t >= frame.TypeHandshake && t <= frame.TypeEncryptedData
}
