package jsonmsg

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A Dialect is the server side of the json dialect. The zero value is ready to use. It may be
// copied and shared between listeners, but must not be modified while in use.
type Dialect struct {
	// Identity identifies the relay in proofs of possession; its public key is K_r in the spec.
	// If it is nil, proofs are not offered.
	Identity *crypto.Identity

	// RequireProof requires proof of possession for every registration with a public key. Where
	// proofs are unavailable, without an Identity or over datagrams, all such registrations
	// fail.
	RequireProof bool

	// InUse is the policy for registering an address that is in use. The default is
	// relay.TakeOver. With relay.Share, binding an address or proving its key closes the
	// sessions that share it without that key or proof.
	InUse relay.InUse

	// Version and Transports are reported in the reply to capabilities.
	Version    string
	Transports []string

	// NameBytes is the maximum size of an address, room or game in bytes. The default is 128.
	NameBytes int

	// DatagramBytes is the maximum size in bytes of a message delivered over datagrams. Larger
	// direct messages stay in the inbox until the recipient uses another medium. The default is
	// 16,384.
	DatagramBytes int

	// Aliases limits the number of addresses bound to keys and, separately, the number of keys
	// remembered as proven (default 1,000,000). AliasesPerSource limits both per relay.Source,
	// for connections that have one (default 1,000). AliasTTL is how long unused entries are
	// kept (default 90 days).
	Aliases          int
	AliasesPerSource int
	AliasTTL         time.Duration
}

var _ relay.Dialect = Dialect{}

// Forms of what a session takes. They are stored with messages, so a number never
// gets another meaning.
const (
	formWhole    uint8 = 0
	formDatagram uint8 = 1
)

// Name returns "json".
func (Dialect) Name() string { return "json" }

// Limits returns the defaults of spec json.md.
func (Dialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{
		MessageBytes:      64 << 10,
		UnreadyBytes:      64 << 10, // the same limit applies before registration
		ReadyTimeout:      time.Minute,
		MessageRate:       20,
		MessageBurst:      20,
		SourceConnections: 20,
		ConnectRate:       30,
		Groups:            50,
		GroupMembers:      10_000,
		Subscriptions:     100,
		Matches:           10,
		InboxMessages:     500,
		InboxTTL:          24 * time.Hour,
		DropOldest:        true,
	}
}

// NewSession implements relay.Dialect. It sends nothing: the client speaks first.
func (d Dialect) NewSession(p *relay.Port) (relay.Session, error) {
	value := p.Info().Value
	s := &session{dialect: d.withDefaults(), port: p}
	s.kinds, _ = value(transport.KindsKey).(bool)
	if s.datagram, _ = value(transport.DatagramKey).(transport.Datagram); s.datagram != nil {
		p.SetForm(formDatagram)
		p.Unproven(0)
	}
	return s, nil
}

func (d Dialect) withDefaults() Dialect {
	defaults.Fill(&d.NameBytes, frame.MaxName)
	defaults.Fill(&d.DatagramBytes, 16<<10)
	defaults.Fill(&d.Aliases, 1_000_000)
	defaults.Fill(&d.AliasesPerSource, 1_000)
	defaults.Fill(&d.AliasTTL, 90*24*time.Hour)
	return d
}

// Render appends m.Data to buf as a text message, with "retained" set to true for a retained
// value. It returns relay.ErrUnfit if the session uses datagrams and m exceeds DatagramBytes.
func (d Dialect) Render(buf []byte, form uint8, m *relay.Message) (transport.Kind, []byte, error) {
	switch {
	case form == formDatagram && len(m.Data) > d.withDefaults().DatagramBytes:
		return 0, buf, relay.ErrUnfit
	case m.Retained:
		return transport.Text, frame.AppendRetained(buf, m.Data), nil
	}
	return transport.Text, append(buf, m.Data...), nil
}

// Framing returns the framing of the dialect on byte streams.
func (Dialect) Framing() transport.Framing { return Framing{} }

// Framing is the [transport.Framing] of the dialect, for clients and servers. Each message is
// preceded by its length as a big-endian uint32.
type Framing struct{}

// Next finds the first message in b (see frame.NextJSON).
func (Framing) Next(b []byte, most int) (skip, n int, err error) {
	skip, n, whole, err := frame.NextJSON(b, most)
	if whole && n == 0 {
		err = transport.ErrEmpty
	}
	return skip, n, err
}

// Head appends the length of a message.
func (Framing) Head(dst []byte, n int) []byte { return frame.AppendJSONHead(dst, n) }
