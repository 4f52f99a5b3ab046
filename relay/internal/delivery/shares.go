package delivery

import (
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file keeps strangers from taking all of an inbox, or of the store.

// storePeriod makes one source need longer to fill the store than mail is kept by default.
const storePeriod = time.Hour

// hasShare reports whether the source of a sender may store m, and charges it.
func (r *Router) hasShare(sender Sender, m *msg.Message) bool {
	gauge, _ := inbox.As[inbox.Gauge](r.config.Inbox)
	return r.storeShare.AllowIn(gauge, fairshare.SourceOf(sender), len(m.Data), storePeriod)
}

// A reserver knows whether a recipient has reserved room for contacts, and whether a sender is one.
type reserver interface {
	Reserves(to, from msg.Address) (reserved, isContact bool)
}

// QuotaFor adjusts a quota to the sender of m. Contacts may fill an inbox to twice its size, so they
// have as much room as usual after strangers have filled it. Strangers do not displace their messages.
func (r *Router) QuotaFor(m *msg.Message, q inbox.Quota) inbox.Quota {
	contacts, ok := r.config.Extension(m.To.Realm).(reserver)
	if !ok {
		return q
	}
	reserved, isContact := contacts.Reserves(m.To, m.From)
	if isContact {
		q.Messages, q.Bytes = max(q.Messages, 2*q.Messages), max(q.Bytes, 2*q.Bytes) // Double the quota, unless that overflows.
	} else if reserved {
		q.DropOldest = false
	}
	return q
}
