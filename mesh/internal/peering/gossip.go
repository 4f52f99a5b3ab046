package peering

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
)

const (
	// MaxListed is the number of relays in a list that is sent to another relay or read from it.
	MaxListed = 256

	// GossipBurst and gossipRate (per second) limit the relays that one link may suggest.
	GossipBurst = 4 * MaxListed
	gossipRate  = 20

	listInterval      = 5 * time.Second // between lists sent over one link
	maxListedToClient = 64
)

// Gossip exchanges the addresses of relays over links (spec brep.md, NODE_INFO).
type Gossip struct {
	dir      *Directory
	screen   *screen
	links    *Table
	watchers Watchers
	exec     *serial.Executor
}

// gossipState is what Gossip keeps for each link.
type gossipState struct {
	suggestions *rate.Limiter
	listed      time.Time // when we last sent a list
	announced   bool      // the watchers have been told its address
}

// Watchers are the functions to call with the address of each newly linked relay.
type Watchers map[*func(address string)]struct{}

// greet starts the exchange on a new link.
func (g *Gossip) greet(l *Link) {
	if g.links.Len() <= TargetLinks { // otherwise enough relays send us their lists
		l.SendNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoRequestServers})
	}
	if g.screen.advertise != "" {
		l.SendNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoAddServer, Address: g.screen.advertise})
	}
}

// requestLists requests lists over at most TargetLinks links. Lists are the main cost of a link,
// and that many are enough to discover all relays quickly.
func (g *Gossip) requestLists() {
	asked := 0
	for _, l := range g.links.current {
		if asked++; asked > TargetLinks {
			return
		}
		l.SendNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoRequestServers})
	}
}

// Receive handles the subtypes of NODE_INFO that are about relays.
func (g *Gossip) Receive(l *Link, n *frame.NodeInfo, now time.Time) {
	switch n.Subtype {
	case frame.NodeInfoRequestServers:
		if now.Sub(l.gossip.listed) >= listInterval {
			l.gossip.listed = now
			l.SendNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoResponseServers, Servers: g.dir.sample(MaxListed)})
		}
	case frame.NodeInfoResponseServers:
		list := n.Servers[:min(len(n.Servers), MaxListed)]
		if !l.gossip.suggestions.AllowN(now, len(list)) {
			l.Ignore("too many relays suggested")
			return
		}
		for _, s := range list {
			g.screen.learn(s.Key, s.Address, Suggested, l.Key, now)
		}
	case frame.NodeInfoAddServer:
		address := n.Address
		g.screen.learn(l.Key, address, Advertised, l.Key, now)
		if !l.gossip.announced && g.screen.valid(address) {
			for added := range g.watchers {
				g.exec.Later(func() { (*added)(address) })
			}
		}
		l.gossip.announced = true
	}
}

// Linked returns the linked relays whose addresses are known, as many as a client is told of.
func (g *Gossip) Linked() (servers []frame.ServerInfo) {
	for key := range g.links.current {
		if address := g.dir.address(key); address != "" && len(servers) < maxListedToClient {
			servers = append(servers, frame.ServerInfo{Key: key, Address: address})
		}
	}
	return servers
}
