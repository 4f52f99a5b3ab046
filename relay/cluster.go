package relay

import (
	"cmp"
	"errors"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/clustered"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// This file reports on a server's membership of its Cluster, and handles the events of package
// clustered. The calls in the other direction are in backend_cluster.go.

var errMeshInCluster = errors.New("relay: Server.Mesh cannot be used with Server.Cluster, because other relays keep one link per key")

// Ready returns nil if the server accepts connections, and otherwise the reason why it rejects them all. There are
// three reasons: its other stores need a [Server.State], and it has none; [Server.Push] needs Policy.Push, which is
// not set; or it has a Cluster but is not a member.
//
// The first use of a Server, which may be this call, waits for one attempt to join the Cluster. After that, the
// server joins again by itself whenever necessary.
func (s *Server) Ready() error {
	s.init()
	_, err := s.clusterParts()
	return err
}

// clusterParts returns the parts of the current membership. Without a Cluster there are none.
// The error is that of Ready.
func (s *Server) clusterParts() (*clustered.Parts, error) {
	switch {
	case s.node == nil || s.mistake != nil:
		return nil, s.mistake
	case s.Mesh != nil:
		return nil, errMeshInCluster
	}
	return s.node.Parts()
}

// unavailable returns the reason for closing a connection while the server is out of its cluster.
func unavailable(cause error) *Refusal {
	return &Refusal{Code: CodeOverloaded, Reason: "the relay is unavailable, retry later", Err: cause}
}

// ClusterStats holds the counters of a server's part in its Cluster.
type ClusterStats struct {
	Joined      bool
	Node        cluster.NodeID // zero unless Joined
	Losses      uint64         // times the server has lost its membership
	PendingPuts int            // messages that wait for their commit

	PublishedBytes uint64 // PublishedBytes counts the bytes sent to all nodes.
	SentBytes      uint64 // SentBytes counts the bytes sent to single nodes: ephemeral messages, channel frames and copies.
	ReceivedBytes  uint64 // ReceivedBytes counts the bytes received, whether published or sent to this node.
	Dropped        uint64 // notices and copies for other nodes that found no room
}

// ClusterStats returns the counters of the Cluster. They are zero if there is none.
func (s *Server) ClusterStats() ClusterStats {
	if s.init(); s.node == nil {
		return ClusterStats{}
	}
	t := &s.node.Traffic
	stats := ClusterStats{
		Losses: s.node.Losses.Load(), Dropped: t.DroppedRecords.Load(),
		PublishedBytes: t.PublishedBytes.Load(), SentBytes: t.SentBytes.Load(), ReceivedBytes: t.ReceivedBytes.Load(),
	}
	if parts, err := s.clusterParts(); err == nil {
		stats.Joined, stats.Node, stats.PendingPuts = true, parts.Membership.ID(), parts.Mail.Pending()
	}
	return stats
}

// clusterEvents is a Server as package clustered sees it.
type clusterEvents Server

func (e *clusterEvents) EndSessions(cause error) {
	for _, p := range e.conns.list() {
		p.loseCluster(cause)
	}
}

func (e *clusterEvents) Reset() {
	for _, p := range e.conns.list() {
		<-p.ended.Done()
	}
	e.shared.Clear()
}

func (e *clusterEvents) OfferToEndpoint(endpoint Endpoint, m *Message, f *sendq.Flusher) bool {
	holder, ok := e.endpoints.Holder(m.To, endpoint)
	return ok && holder.offer(m, f)
}

func (e *clusterEvents) Kick(k *clustered.Kick) {
	(*Server)(e).kickHere(Match{Address: k.Address, Source: k.Source}.fits, &k.Why)
}

// A groupObserver is told which sessions a publication from another node has reached, as
// PublishOptions.Each is on the publisher's node. m has the publisher's Note. A dialect registers one
// with Port.Shared, using the group's Realm as the key.
type groupObserver interface {
	Reached(m *Message, sessions []Session)
}

func (e *clusterEvents) Observer(realm Realm) func(*Message, []*fanout.Member) {
	observer, ok := (*Server)(e).extension(realm).(groupObserver)
	if !ok {
		return nil
	}
	return func(m *Message, members []*fanout.Member) {
		sessions := make([]Session, len(members))
		for i, member := range members {
			sessions[i] = member.Conn.(*portEvents).session
		}
		observer.Reached(m, sessions)
	}
}

func (e *clusterEvents) broadcast(a Address, n Notice) {
	if parts, err := e.node.Parts(); err == nil {
		parts.Mail.Broadcast(a, n)
	}
}

// loseCluster ends the connection without another reply. Whatever is pending may or may not have
// succeeded, and the client must try it again elsewhere.
func (p *Port) loseCluster(cause error) {
	p.muted.Store(true)
	p.End(unavailable(cause))
}

// clusterLost returns the reason if the membership in which the connection began has ended.
func (p *Port) clusterLost() error {
	if p.clustered == nil {
		return nil
	}
	return p.clustered.Membership.Err()
}

// checkCluster returns err, an error of the inbox. If it means that the cluster is lost, all sessions
// have been silenced by then.
func (p *Port) checkCluster(err error) error {
	if p.clustered == nil {
		return err
	}
	return p.clustered.Membership.Check(err)
}

// Wait implements membership.Waiter. The connection is not read in the meantime.
func (e *portEvents) Wait(ready <-chan struct{}) error {
	if e.reader.waitFor(ready) {
		return nil
	}
	e.muted.Store(true) // see consultFor
	return &Refusal{Code: CodeGoingAway, Err: cmp.Or(e.port().clusterLost(), errPeerGone)}
}
