package relay

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/internal/clustered"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
)

// clusterBackend returns the backend of a node of a Cluster. For a connection it uses the parts in
// Port.clustered, which belong to the membership in which the connection began.
func clusterBackend(s *Server) backend {
	return backend{
		node: clusterNode{s}, claims: clusterClaims{}, mail: clusterMail{s},
		groups: clusterGroups{s.groups}, topics: clusterTopics{}, games: clusterGames{}, presence: clusterPresence{&s.watches},
	}
}

type clusterNode struct{ server *Server }

// start joins the cluster. Each membership calls LoadTables.
func (n clusterNode) start() {
	s := n.server
	s.node.Start(clustered.Config{
		Cluster: s.Cluster, Server: (*clusterEvents)(s), Log: s.log, Ledger: &s.ledger, Budget: s.transit,
		Router: s.router, Groups: s.groups, Topics: s.topics, Watches: &s.watches,
		Uncounted:     RealmBlind, // its peers subscribe to thousands of keys at once, and are told no sizes
		Resending:     RealmBrep,
		TakeoverBurst: s.limits.TakeoverBurst, TakeoverInterval: s.limits.TakeoverInterval,
	})
}

// leaveGrace is how long connections may go on releasing their addresses, groups and so on one by one
// after the context of Shutdown is done.
const leaveGrace = time.Second

// drain leaves the cluster early if draining takes too long, which releases everything at once.
func (n clusterNode) drain(ctx context.Context) error {
	var hurry sync.WaitGroup
	defer hurry.Wait()
	drained, cancel := context.WithCancel(context.Background())
	defer cancel()
	hurry.Go(func() {
		select {
		case <-ctx.Done():
			if retry.Sleep(drained, leaveGrace) {
				n.stop()
			}
		case <-drained.Done():
		}
	})
	return n.server.Drain(ctx)
}

func (n clusterNode) stop() { n.server.node.Stop() }

func (n clusterNode) kickElsewhere(who Match, why *Refusal) {
	if parts, err := n.server.clusterParts(); err == nil {
		_ = parts.Kicks.Broadcast(&clustered.Kick{Address: who.Address, Source: who.Source, Why: *why})
	}
}

func (n clusterNode) syncBans() error {
	parts, err := n.server.clusterParts()
	if err != nil {
		return err
	}
	return parts.Membership.Bus.Sync()
}

type clusterClaims struct{}

func (clusterClaims) claim(p *Port, c *delivery.Claim, _ bool, attach func() error) error {
	return p.clustered.Claims.Claim(p.clustered, c, p.vacate, attach)
}

func (clusterClaims) strengthen(p *Port, strength uint8) error {
	return p.clustered.Claims.Strengthen(p.clustered, strength)
}

func (clusterClaims) claimRole(p *Port) error {
	return p.checkCluster(p.clustered.Claims.ClaimRole(p.ctx, p.clustered))
}

func (clusterClaims) setUnproven(p *Port, unproven bool) {
	p.clustered.Claims.SetUnproven(p.clustered, unproven)
}

func (clusterClaims) setBound(p *Port, e Endpoint, bound bool) error {
	return p.clustered.Claims.SetBound(p.clustered, e, bound)
}

func (clusterClaims) setDevice(p *Port, device [16]byte) error {
	return p.clustered.Claims.SetDevice(p.clustered, device)
}

func (clusterClaims) release(p *Port) { p.clustered.Claims.Release(p.clustered) }

type clusterMail struct{ server *Server }

func (c clusterMail) arrive(p *Port, m *Message) Outcome {
	if !m.SecondaryOnly && !p.Online(m.To) {
		return c.server.ledger.Refuse(CodeNotHere)
	}
	return p.clustered.Mail.Send(&p.clustered.Sender, m, p.arrivalOrigin(m.To.Realm), time.Time{})
}

func (clusterMail) keep(p *Port, m *Message) Outcome {
	stored := *m
	stored.StoreFirst = true
	return p.clustered.Mail.Send(&p.clustered.Sender, &stored, p.arrivalOrigin(m.To.Realm), time.Time{})
}

func (clusterMail) sendToEndpoint(p *Port, e Endpoint, m *Message) Outcome {
	return p.clustered.Live.SendToEndpoint(p.clustered.Waiter, e, m, &p.flusher)
}

func (c clusterMail) deliver(ctx context.Context, m *Message, origin *delivery.Origin) (Outcome, error) {
	parts, err := c.server.clusterParts()
	if err != nil {
		return c.server.ledger.Refuse(CodeGoingAway), nil
	}
	o := parts.Mail.Send(&clustered.Sender{Waiter: parts.Membership.Within(ctx)}, m, origin, time.Time{})
	if o.Code == CodeGoingAway {
		return o, ctx.Err()
	}
	return o, nil
}

func (c clusterMail) rescan(a Address) {
	c.server.router.Rescan(a)
	if parts, err := c.server.clusterParts(); err == nil {
		parts.Mail.Rescan(a)
	}
}

type clusterGroups struct{ local *fanout.Groups }

func (clusterGroups) join(p *Port, a Address, watch bool, confirm func(members int)) error {
	return p.clustered.Groups.Join(p.clustered, a, watch, confirm)
}

func (c clusterGroups) leave(p *Port, a Address) {
	c.local.Leave(p.member(), a)
	p.clustered.Groups.Changed(c.local.Resolve(a))
}

func (c clusterGroups) leaveAll(p *Port) {
	names := c.local.Names(p.member())
	c.local.LeaveAll(p.member())
	p.clustered.Groups.Changed(names...)
}

func (c clusterGroups) updateRosters(p *Port) {
	c.local.VisibilityChanged(p.member())
	p.clustered.Groups.Changed(c.local.Names(p.member())...)
}

func (clusterGroups) move(p *Port, from, to Address, grace time.Duration) (Address, error) {
	return p.clustered.Aliases.Move(p.clustered, from, to, grace)
}

func (clusterGroups) publish(p *Port, m *Message, o PublishOptions) (int, error) {
	var each func(*fanout.Member)
	if o.Each != nil {
		each = o.eachMember
	}
	return p.clustered.Groups.Publish(p.clustered, m, o.forFanout(p), each)
}

func (clusterGroups) published(p *Port, m *Message) Outcome {
	receipt := Receipt{To: owned(m.To), ID: m.ID, Flags: m.Flags, Note: bytes.Clone(m.Note), Outcome: Outcome{Status: Delivered}}
	p.clustered.Membership.Bus.Then(func() { p.events().Settled(receipt) })
	return Outcome{Status: Pending}
}

type clusterTopics struct{}

func (clusterTopics) publish(p *Port, m *Message, r fanout.Retain) (int, *Refusal) {
	return p.clustered.Topics.Publish(p.clustered, m, r)
}

func (clusterTopics) eraseRetained(p *Port) int { return p.clustered.Topics.Erase(p.Address()) }

type clusterGames struct{}

func (clusterGames) match(p *Port, game Address) error {
	return p.clustered.Games.Match(p.clustered, game)
}

func (clusterGames) answered(p *Port)             { p.clustered.Games.Answered(p.clustered) }
func (clusterGames) cancel(p *Port, game Address) { p.clustered.Games.Cancel(p.clustered, game) }
func (clusterGames) cancelAll(p *Port)            { p.clustered.Games.CancelAll(p.clustered) }

type clusterPresence struct{ local *fanout.Watches }

func (c clusterPresence) setVisible(p *Port, visible bool) {
	c.local.SetVisible(p.member(), visible)
	p.clustered.Presence.Changed(p.Address())
}

func (clusterPresence) watch(p *Port, a Address, confirm func(online bool)) error {
	return p.clustered.Presence.Watch(p.clustered, a, confirm)
}

func (c clusterPresence) remove(p *Port) {
	a, visible := p.member().VisibleAs()
	c.local.Remove(p.member())
	if visible {
		p.clustered.Presence.Changed(a)
	}
}
