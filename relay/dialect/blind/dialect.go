package blind

import (
	"time"

	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind/audit"
	"github.com/sotto-relay/sotto/transport"
)

// Channels: the first byte of a message.
const (
	channelControl = 0
	channelFrame   = 1
)

// Defaults of a Dialect's fields Grace and KeyBytes.
const (
	DefaultGrace    = 10 * time.Minute
	DefaultKeyBytes = 512
)

// RotatePolicy says who may rotate a key.
type RotatePolicy uint8

const (
	RotateOpen       RotatePolicy = iota // any connection, as existing clients expect
	RotateSubscriber                     // only subscribers of the key
)

// A Dialect is the server side of the blind dialect. The zero value is ready to use. It may be
// copied, but must not be modified while in use.
//
// Routing keys are groups in relay.RealmBlind. The server's Policy.Join is consulted for
// subscriptions and for both keys of a rotation, and Policy.Publish for frames.
type Dialect struct {
	// Rotate says who may rotate a key. The zero value is RotateOpen.
	Rotate RotatePolicy

	// Grace is how long a rotated key remains an alias of the new key. The default is 10
	// minutes.
	Grace time.Duration

	// KeyBytes is the maximum size of a routing key or entity ID in bytes. The default is 512.
	KeyBytes int

	// Audit, if not nil, records every delivery to a connection of this server. The server does not
	// close it.
	Audit *audit.Log

	// ConnID returns the name of a connection in the audit log. It may be called concurrently.
	// If it is nil, the name is derived from ConnInfo.Opened and ID, and is unique across
	// restarts and the nodes of a cluster.
	ConnID func(relay.ConnInfo) string
}

var _ relay.Dialect = Dialect{}

// Name returns "blind".
func (Dialect) Name() string { return "blind" }

// Limits returns the defaults of spec blind.md. MessageBytes includes the channel byte. The
// outbox is larger than in other dialects, because an overflow closes the connection.
func (Dialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{
		MessageBytes:   1<<20 + 1,
		MessageRate:    200,
		MessageBurst:   400,
		ByteRate:       4 << 20,
		ByteBurst:      16 << 20,
		Groups:         4096,
		Aliases:        64,
		OutboxMessages: 4096,
		OutboxBytes:    8 << 20,
	}
}

// NewSession implements relay.Dialect. There is no handshake: the session is ready at once.
func (d Dialect) NewSession(p *relay.Port) (relay.Session, error) {
	defaults.Fill(&d.Grace, DefaultGrace)
	defaults.Fill(&d.KeyBytes, DefaultKeyBytes)
	p.Ready()
	s := &session{dialect: d, port: p}
	if d.Audit != nil {
		s.audit = newAuditor(&s.dialect, p)
	}
	return s, nil
}

// Render appends m.Data to buf unchanged, as a binary message.
func (Dialect) Render(buf []byte, _ uint8, m *relay.Message) (transport.Kind, []byte, error) {
	return transport.Binary, append(buf, m.Data...), nil
}
