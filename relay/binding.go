package relay

import (
	"math"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A binding is a dialect with its effective limits, in the form that each part of the server needs.
// It is shared by many connections and never changes.
type binding struct {
	dialect Dialect
	limits  DialectLimits
	queue   sendq.Config
	quota   delivery.Quota
	fanout  fanout.Limits
	meter   fanout.Meter
	topics  pubsub.Limits

	// Datagram peers have a gate of their own. Their source addresses can be spoofed, so they must
	// not use up the quota of real connections.
	gate, datagramGate *admit.Gate
}

func (s *Server) bind(d Dialect) *binding {
	s.init()
	l := s.limits.ForDialect(d)
	return &binding{
		dialect: d, limits: l, quota: s.quotaFor(d, &l),
		queue: sendq.Config{
			Encoder: d, Ledger: &s.ledger, Budget: s.transit, WriteTimeout: s.limits.WriteTimeout,
			Messages: l.OutboxMessages, Bytes: l.OutboxBytes, ControlBytes: l.ControlBytes, FairBytes: s.limits.EndpointBytes,
			WindowMessages: s.limits.WindowMessages, WindowBytes: s.limits.WindowBytes, Start: s.router.Start(),
		},
		fanout: fanout.Limits{
			Groups: l.Groups, GroupMembers: l.GroupMembers, Aliases: l.Aliases, AliasChain: l.AliasChain,
			Subscriptions: l.Subscriptions, ShortFilters: l.ShortFilters,
			Matches: l.Matches, Watches: l.Watches, OutboxBytes: l.OutboxBytes,
		},
		meter:        fanout.Meter{Recipients: int32(min(max(l.PublicationRecipients, 0), math.MaxInt32))},
		topics:       pubsub.Limits{Bytes: l.TopicBytes, Levels: l.TopicLevels},
		gate:         s.admission.Gate(d.Name(), l.SourceConnections, l.ConnectRate),
		datagramGate: s.admission.Gate(d.Name()+" in datagrams", l.SourceConnections, l.ConnectRate),
	}
}

func (b *binding) newRates() admit.Rates {
	l := &b.limits
	return admit.Rates{
		Messages:     admit.NewBucket(l.MessageRate, l.MessageBurst),
		Publications: admit.NewBucket(l.PublicationRate, l.PublicationBurst),
		Bytes:        admit.NewBucket(l.ByteRate, l.ByteBurst),
	}
}
