package direct

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/stun"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

const (
	stunTimeout    = 2 * time.Second
	connectTimeout = 5 * time.Second
	tryInterval    = time.Second
	maxAccepted    = 8
	minPort        = 1024
)

// headStarts has, for each try, the part of a round trip by which the dialer expects "go" to have arrived.
// That is half, unless other traffic fills the queues in one direction.
var headStarts = [...]float64{0.5, 0.875, 0.125, 0.5}

// A site is our end of one attempt: a port, the addresses at which it may be reached, and a certificate.
type site struct {
	credentials
	port       port
	subnets    []netip.Prefix
	candidates []netip.AddrPort

	server  netip.AddrPort // the relay's STUN service, or zero
	mapped  netip.AddrPort // our address as that sees it, or zero
	mapping net.Conn       // mapping is connected to the server, and keeps the router's mapping in place.
}

func openSite(ctx context.Context, n network, relay *endpoint.Conn, dials bool) (*site, error) {
	s := &site{server: relay.STUN}
	var err error
	if s.credentials, err = newCredentials(dials); err != nil {
		return nil, fmt.Errorf("direct: cannot make a certificate: %w", err)
	}
	if s.port, err = n.listen(ctx); err != nil {
		return nil, fmt.Errorf("direct: cannot open a port: %w", err)
	}
	if s.server.Addr().Is6() { // our interfaces show our IPv6 addresses, and the peer may have only IPv4
		s.askSTUN(ctx, netip.AddrPortFrom(n.lookupIPv4(ctx, relay.Host), s.server.Port()))
	}
	if s.mapping == nil {
		s.askSTUN(ctx, s.server)
	}
	s.subnets = n.subnets()
	s.addCandidate(s.mapped)
	for _, subnet := range s.subnets {
		s.addCandidate(netip.AddrPortFrom(subnet.Addr(), s.port.number()))
	}
	return s, nil
}

func (s *site) askSTUN(ctx context.Context, server netip.AddrPort) {
	if !server.IsValid() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stunTimeout)
	defer cancel()
	conn, err := s.port.dial(ctx, server)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	s.mapping = conn
	s.mapped, _ = stun.Query(conn) // explain reports a failure, if it turns out to matter
}

func (s *site) addCandidate(c netip.AddrPort) {
	scope := netconn.ScopeOf(c.Addr())
	if scope != netconn.Reserved && scope != netconn.Loopback && len(s.candidates) < maxCandidates && !slices.Contains(s.candidates, c) {
		s.candidates = append(s.candidates, c)
	}
}

func (s *site) isBehindNAT() bool {
	return s.mapped.IsValid() && !slices.ContainsFunc(s.subnets, func(p netip.Prefix) bool { return p.Addr() == s.mapped.Addr() })
}

func (s *site) close() {
	s.port.Close()
	if s.mapping != nil {
		s.mapping.Close()
	}
}

// mayDial reports whether a peer may make us connect to c.
func mayDial(c netip.AddrPort, subnets []netip.Prefix) bool {
	switch scope := netconn.ScopeOf(c.Addr()); {
	case c.Port() < minPort, scope == netconn.Reserved, scope == netconn.Loopback:
		return false
	case scope == netconn.Private:
		return netconn.InPrefixes(c.Addr(), subnets)
	}
	return true
}

// connect dials all of the peer's candidates while accepting, and returns the connection that the dialer
// selects. roundTrip is that of "go" for the dialer, and zero for the listener. It closes the port.
func (s *site) connect(ctx context.Context, theirs *message, roundTrip time.Duration) (*carrier, error) {
	var running sync.WaitGroup
	defer running.Wait()
	defer s.port.Close()
	ctx, cancel := context.WithTimeout(ctx, roundTrip/2+connectTimeout)
	defer cancel()
	ready := make(chan *carrier)
	offer := func(conn net.Conn) {
		if c, err := s.authenticate(ctx, conn, theirs.hash); err == nil {
			select {
			case ready <- c:
				return
			case <-ctx.Done():
			}
		}
		conn.Close()
	}
	running.Go(func() {
		for range maxAccepted {
			conn, err := s.port.Accept()
			if err != nil {
				return
			}
			running.Go(func() { offer(conn) })
		}
	})
	for _, candidate := range theirs.candidates {
		if mayDial(candidate, s.subnets) {
			running.Go(func() {
				if conn := s.dial(ctx, candidate, roundTrip); conn != nil {
					offer(conn)
				}
			})
		}
	}
	for {
		select {
		case c := <-ready:
			if !s.dials || c.announce() == nil {
				return c, nil
			}
			c.Close()
		case <-ctx.Done():
			return nil, s.explain(theirs.candidates)
		}
	}
}

// dial tries to connect at the same moments as the peer does. It returns nil if all tries fail.
func (s *site) dial(ctx context.Context, to netip.AddrPort, roundTrip time.Duration) net.Conn {
	start := time.Now()
	for i, part := range headStarts {
		at := start.Add(time.Duration(i)*tryInterval + time.Duration(part*float64(roundTrip)))
		if !retry.Sleep(ctx, time.Until(at)) {
			break
		}
		if conn, err := s.port.dial(ctx, to); err == nil {
			return conn
		}
	}
	return nil
}

// explain names the likely reason why no connection was made. It says nothing about single candidates.
func (s *site) explain(theirs []netip.AddrPort) error {
	reason := "a firewall or router does not let it through"
	switch {
	case !s.server.IsValid():
		reason = "the peer is in another network or behind a firewall, and the relay has no STUN service; its operator can add --stun"
	case !s.mapped.IsValid():
		reason = fmt.Sprintf("the relay's STUN service at %v did not answer; check that this port is open", s.server)
	case netconn.ScopeOf(s.mapped.Addr()) < netconn.Documentation:
		reason = "the peer is in another network or behind a firewall, and the relay does not see our public address: it is in our network, or its STUN port is behind a proxy"
	case s.mapped.Port() != s.port.number():
		reason = "the router on this side changes ports, so the peer cannot know which one to use"
	case slices.ContainsFunc(theirs, func(c netip.AddrPort) bool { return c.Port() != theirs[0].Port() }):
		reason = "the peer's router changes ports, so this side cannot know which one to use"
	}
	return errors.New("direct: no direct connection could be made: " + reason)
}
