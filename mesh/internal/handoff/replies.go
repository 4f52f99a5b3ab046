package handoff

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/relay"
)

// Replies are not acknowledged, so no window limits them. Each message allows a few instead.
const (
	repliesPerMessage = 4
	maxReplyCredit    = 256
)

// ReplyRoutes sends replies to secondary sessions at other relays. Those sessions do not attach,
// so replies go back the way their messages came (spec native.md, "Secondary sessions").
type ReplyRoutes struct {
	cfg    *Config
	routes *ttlcache.Cache[flow, replyCredit]
}

// A replyCredit holds how many replies each relay of a secondary session may still be sent.
type replyCredit map[crypto.PublicKey]int

func newReplyRoutes(cfg *Config) *ReplyRoutes {
	return &ReplyRoutes{cfg, ttlcache.New[flow, replyCredit](maxRemembered)}
}

// add records the relay that a message came from, if a secondary session sent it.
func (rr *ReplyRoutes) add(f *frame.Brep, source crypto.PublicKey, now time.Time) {
	if !f.FromSecondary() {
		return
	}
	key := flow{f.Sender, crypto.PublicKey(f.Payload)}
	route, ok := rr.routes.Get(key, now)
	if !ok {
		route = make(replyCredit)
	}
	if credit, known := route[source]; known || len(route) < maxSources {
		route[source] = min(credit+repliesPerMessage, maxReplyCredit)
	}
	rr.routes.Put(key, route, now.Add(RecentTTL))
}

// Forward sends a reply to the linked relays from which secondary sessions of its recipient have
// recently written to its sender. It reports whether there was one.
func (rr *ReplyRoutes) Forward(reply *relay.Message, now time.Time) (sent bool) {
	to, ok := locate.ClientOf(reply.To)
	from, fromOK := locate.ClientOf(reply.From)
	if !ok || !fromOK {
		return false
	}
	route, _ := rr.routes.Get(flow{to, from}, now)
	for source, credit := range route {
		if l := rr.cfg.Network.Link(source); l != nil && credit > 0 {
			route[source]--
			data := withHeader(reply.Data, reply.Flags, reply.ID)
			rr.cfg.Exec.Later(func() { l.Write(data) })
			sent = true
		}
	}
	return sent
}
