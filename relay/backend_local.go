package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
)

// localBackend returns the backend of a server without a Cluster.
func localBackend(s *Server) backend {
	return backend{
		node: localNode{s}, claims: localClaims{}, mail: localMail{s},
		groups: localGroups{s.groups}, topics: localTopics{s.topics}, games: localGames{&s.games}, presence: localPresence{&s.watches},
	}
}

type localNode struct{ server *Server }

func (n localNode) start() {
	s := n.server
	if s.Inbox != nil {
		if found, _, err := s.Inbox.Totals(s.ctx); err == nil {
			inLogs, _, _ := s.logTotals(s.ctx)
			found, _, _ = poolstore.WithoutFinished(s.ctx, s.Inbox, found, 0)
			s.ledger.Move(ledger.Found, ledger.Stored, found-inLogs)
		}
	}
	s.loadTables()
}

func (n localNode) drain(ctx context.Context) error { return n.server.Drain(ctx) }
func (localNode) stop()                             {}
func (localNode) kickElsewhere(Match, *Refusal)     {}
func (localNode) syncBans() error                   { return nil }

type localClaims struct{}

func (localClaims) claim(p *Port, c *delivery.Claim, moves bool, attach func() error) error {
	if moves {
		if err := p.recipient.MayMove(c); err != nil {
			return err
		}
		p.vacate()
	}
	return attach()
}

func (localClaims) strengthen(p *Port, strength uint8) error {
	p.recipient.Strengthen(strength)
	return nil
}

func (localClaims) claimRole(p *Port) error              { return p.recipient.ClaimRole(p.ctx) }
func (localClaims) setUnproven(*Port, bool)              {}
func (localClaims) setBound(*Port, Endpoint, bool) error { return nil }
func (localClaims) setDevice(*Port, [16]byte) error      { return nil }
func (localClaims) release(*Port)                        {}

type localMail struct{ server *Server }

func (l localMail) arrive(p *Port, m *Message) Outcome {
	return l.server.router.SendLocal(m, p.arrivalOrigin(m.To.Realm))
}

func (l localMail) keep(p *Port, m *Message) Outcome {
	return l.server.router.Store(m, p.arrivalOrigin(m.To.Realm))
}

func (l localMail) sendToEndpoint(p *Port, e Endpoint, m *Message) Outcome {
	if p.offerToHolder(e, m) {
		return Outcome{Status: Delivered}
	}
	refusal := CodeNotHere
	if f, ok := l.server.Mesh.(endpointForwarder); ok {
		refusal = f.ForwardToEndpoint(p, e, m)
	}
	if refusal != CodeNone {
		return l.server.ledger.Refuse(refusal)
	}
	return Outcome{Status: Delivered}
}

func (l localMail) deliver(_ context.Context, m *Message, origin *delivery.Origin) (Outcome, error) {
	return l.server.router.Send(m, origin, time.Time{}), nil
}

func (l localMail) rescan(a Address) { l.server.router.Rescan(a) }

type localGroups struct{ groups *fanout.Groups }

func (l localGroups) join(p *Port, a Address, watch bool, confirm func(members int)) error {
	return l.groups.Join(p.member(), a, watch, confirm)
}

func (l localGroups) leave(p *Port, a Address) { l.groups.Leave(p.member(), a) }
func (l localGroups) leaveAll(p *Port)         { l.groups.LeaveAll(p.member()) }
func (l localGroups) updateRosters(p *Port)    { l.groups.VisibilityChanged(p.member()) }

func (l localGroups) move(p *Port, from, to Address, grace time.Duration) (Address, error) {
	return l.groups.Move(p.member(), from, to, grace)
}

func (l localGroups) publish(p *Port, m *Message, o PublishOptions) (int, error) {
	options := o.forFanout(p)
	if o.Each != nil {
		options.Each = o.eachMember
	}
	defer p.reader.chargePublication(false)
	return l.groups.Publish(p.publisher(), m, options), nil
}

func (localGroups) published(p *Port, _ *Message) Outcome {
	return Outcome{Status: Delivered, Uncharged: p.reader.receiving && p.reader.prepaid}
}

type localTopics struct{ topics *fanout.Topics }

func (l localTopics) publish(p *Port, m *Message, r fanout.Retain) (int, *Refusal) {
	defer p.reader.chargePublication(r != fanout.RetainNo)
	return l.topics.Publish(p.publisher(), m, r)
}

func (l localTopics) eraseRetained(p *Port) int { return l.topics.Erase(p.Address()) }

type localGames struct{ games *fanout.Games }

func (l localGames) match(p *Port, game Address) error { return l.games.Match(p.member(), game) }
func (l localGames) answered(p *Port)                  { l.games.Answered(p.member()) }
func (l localGames) cancel(p *Port, game Address)      { l.games.Cancel(p.member(), game) }
func (l localGames) cancelAll(p *Port)                 { l.games.CancelAll(p.member()) }

type localPresence struct{ watches *fanout.Watches }

func (l localPresence) setVisible(p *Port, visible bool) { l.watches.SetVisible(p.member(), visible) }
func (l localPresence) remove(p *Port)                   { l.watches.Remove(p.member()) }

func (l localPresence) watch(p *Port, a Address, confirm func(online bool)) error {
	return l.watches.Watch(p.member(), a, confirm)
}
