package relay

import (
	"cmp"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
)

// quotaFor returns the quota for the messages of a dialect, whose effective limits are l.
func (s *Server) quotaFor(d Dialect, l *DialectLimits) delivery.Quota {
	q := quotaOf(l)
	q.SealedTTL = positiveOr(s.limits.Dialects[d.Name()].InboxTTL, s.host.SealedTTL)
	return q
}

func quotaOf(l *DialectLimits) delivery.Quota {
	q := inbox.Quota{
		Messages: l.InboxMessages, Bytes: l.InboxBytes, SenderBytes: l.InboxSenderBytes,
		PerSender: l.InboxPerSender, SenderTotal: l.SenderTotal, DropOldest: l.DropOldest,
	}
	messages, bytes := l.OutboxMessages, int64(l.OutboxBytes)
	return delivery.Quota{TTL: l.InboxTTL, Quota: q, Connected: inbox.Quota{
		Messages: delivery.Raise(q.Messages, messages), Bytes: delivery.Raise(q.Bytes, bytes),
		PerSender: delivery.Raise(q.PerSender, messages), SenderBytes: delivery.Raise(q.SenderBytes, bytes),
		SenderTotal: delivery.Raise(q.SenderTotal, messages), DropOldest: q.DropOldest,
	}}
}

// realmQuotas remembers the inbox quota of the dialect whose sessions have addresses in each realm.
// It is safe for concurrent use.
type realmQuotas struct{ byRealm sync.Map }

func (q *realmQuotas) register(realm Realm, b *binding) { q.byRealm.LoadOrStore(realm, &b.quota) }

// arrivalQuota returns the quota for a message that another relay has sent over p.
func (p *Port) arrivalQuota(realm Realm) *delivery.Quota {
	registered, ok := p.server.quotas.byRealm.Load(realm)
	if !ok {
		return &p.binding.quota
	}
	q := registered.(*delivery.Quota)
	own := p.server.limits.Dialects[p.binding.dialect.Name()]
	set := quotaOf(&own)
	if set == (delivery.Quota{}) {
		return q
	}
	merged := inbox.Quota{
		Messages: positiveOr(set.Messages, q.Messages), Bytes: positiveOr(set.Bytes, q.Bytes),
		PerSender: positiveOr(set.PerSender, q.PerSender), SenderBytes: positiveOr(set.SenderBytes, q.SenderBytes),
		SenderTotal: positiveOr(set.SenderTotal, q.SenderTotal), DropOldest: set.DropOldest || q.DropOldest,
	}
	return &delivery.Quota{
		TTL: positiveOr(set.TTL, q.TTL), SealedTTL: positiveOr(set.TTL, q.SealedTTL), Quota: merged, Connected: merged,
	}
}

func positiveOr[T ~int | ~int64](v, fallback T) T { return cmp.Or(max(v, 0), fallback) }
