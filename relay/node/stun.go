package node

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/stun"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A STUN connection ends at the first of these limits.
const (
	stunLifetime = 10 * time.Second
	stunMessages = 8
)

// stunDialect answers STUN Binding requests (spec native.md, "STUN"). As a dialect it is subject to the
// server's bans and shutdown, and its connections are counted apart from those of other dialects.
type stunDialect struct{}

func (stunDialect) Name() string { return "stun" }

func (stunDialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{MessageBytes: stun.MaxMessageSize}
}

func (d stunDialect) NewSession(p *relay.Port) (relay.Session, error) {
	s := &stunSession{port: p}
	// The connection must not count among those that wait to log in. Ready would require a token on
	// a private relay, and STUN carries none.
	p.Become(d, s)
	p.After(stunLifetime, func() { p.End(nil) })
	return s, nil
}

func (stunDialect) Render(buf []byte, _ uint8, _ *relay.Message) (transport.Kind, []byte, error) {
	return transport.Binary, buf, relay.ErrUnfit
}

type stunSession struct {
	port     *relay.Port
	messages int
}

func (s *stunSession) Receive(_ context.Context, _ transport.Kind, message []byte) error {
	from, err := netip.ParseAddrPort(s.port.RemoteAddr().String())
	if err != nil {
		return err
	}
	response, err := stun.Answer(message, from)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	}
	if response != nil {
		s.port.Reply(transport.Binary, response)
	}
	if s.messages++; s.messages == stunMessages {
		return &relay.Refusal{Code: relay.CodeQuota, Reason: "too many STUN messages"}
	}
	return nil
}

func (*stunSession) Close(error) {}

// stunFraming splits a stream into STUN messages, which contain their own length.
type stunFraming struct{}

func (stunFraming) Next(b []byte, _ int) (skip, n int, err error) {
	if n, err = stun.Size(b); n > len(b) {
		n = 0
	}
	return 0, n, err
}

func (stunFraming) Head(dst []byte, _ int) []byte { return dst }

// withSTUNLimits returns limits under which STUN admits as many connections as brep, unless l sets
// other numbers for it.
func withSTUNLimits(l relay.Limits) relay.Limits {
	brep, own := l.Dialects["brep"], l.Dialects["stun"]
	own.SourceConnections = cmp.Or(own.SourceConnections, brep.SourceConnections)
	own.ConnectRate = cmp.Or(own.ConnectRate, brep.ConnectRate)
	dialects := make(map[string]relay.DialectLimits)
	maps.Copy(dialects, l.Dialects)
	dialects["stun"] = own
	l.Dialects = dialects
	return l
}
