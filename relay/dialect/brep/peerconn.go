package brep

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/filesession"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

// A peerConn is the part of a session that its requestHandler may use too: who the peer is, and how to
// reply to it. Except for optional, its fields do not change after the handshake.
type peerConn struct {
	dialect Dialect
	port    *relay.Port
	key     crypto.PublicKey
	common  *common

	optional *optionalParts // nil until parts is called
}

// optionalParts are what many sessions never need. They are kept apart so that an idle session stays small.
// Each is nil until it is used.
type optionalParts struct {
	logs     *logstore.Session
	listener *logstore.Listener
	files    *filesession.Session
	records  *recordListener
	lifetime *lifetime
	unwatch  func()   // ends what linkedServers began
	device   [16]byte // device is the device whose pushes the session holds back, or zero.
}

// parts may be called only during Receive.
func (c *peerConn) parts() *optionalParts {
	if c.optional == nil {
		c.optional = new(optionalParts)
	}
	return c.optional
}

func (p *optionalParts) close() {
	if p.logs != nil {
		p.logs.Close()
	}
	if p.listener != nil {
		p.listener.Close()
	}
	if p.records != nil {
		p.records.stop()
	}
	if p.unwatch != nil {
		p.unwatch()
	}
}

// reply sends a frame from the relay itself. The payload is copied.
func (c *peerConn) reply(t frame.Type, flags uint8, payload []byte) {
	f := frame.Brep{Type: t, Flags: flags, Sender: c.dialect.Identity.Public(), Payload: payload}
	var buf [frame.BrepHeaderSize + 256]byte // most fit, and need no allocation
	c.port.Reply(transport.Binary, f.Append(buf[:0]))
}

// replyError sends an ERROR frame, which refers to the frame with the given id unless that is zero.
func (c *peerConn) replyError(id relay.ID, code relay.Code, sentence string) {
	e := frame.Error{Code: frame.Code(code), Sentence: sentence, ID: id}
	var buf [256]byte
	c.reply(frame.TypeError, e.Flags(), e.Append(buf[:0]))
}

// logSession may be called only during Receive, and only if keepsLogs.
func (c *peerConn) logSession() *logstore.Session {
	parts := c.parts()
	if parts.logs == nil {
		// Every client must be able to read what is stored, even if this relay accepts larger frames.
		maxFrame := min(c.port.Limits().MessageBytes, c.dialect.Limits().MessageBytes)
		parts.logs = logstore.NewSession(c.port, c.dialect.Identity, c.key, maxFrame)
	}
	return parts.logs
}

// mayAdd reports whether the session's source may add an item of the given size to a table that
// has n of at most limit entries, and to the state store.
func (c *peerConn) mayAdd(share *fairshare.Guard, n, limit, size int) bool {
	source := c.port.Source()
	if !share.Allow(source, float64(n)/float64(limit), 1/float64(limit), sharePeriod) {
		c.port.Ignored("table full")
		return false
	}
	if !c.common.stateShare.AllowIn(c.port.State(), source, size, sharePeriod) {
		c.port.Limited("StateBytes")
		return false
	}
	return true
}

// stateFailed counts an error of the state store. It logs it only at the debug level, because anyone
// can cause it by logging in.
func (c *peerConn) stateFailed(err error) {
	c.port.Ignored("state store failed")
	server, _ := host.Of(c.port)
	server.StoreFailed(err)
}
