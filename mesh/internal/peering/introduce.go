package peering

import (
	"encoding/binary"
	"net"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/netconn"
)

const (
	introductionSize = 32 + 16 + 2
	maxIntroduced    = 64 // relays in one frame

	// autoLinkBackoff is the longest delay between two attempts to dial a peer, with AutoLink.
	autoLinkBackoff = 4 * time.Second
)

// An introduction says where a relay accepts WebSocket connections without TLS.
type introduction struct {
	key     crypto.PublicKey
	address netip.AddrPort
}

// appendIntroduce encodes the payload of INTRODUCE (spec mesh.md, "Introductions").
func appendIntroduce(dst []byte, port uint16, list []introduction) []byte {
	dst = binary.BigEndian.AppendUint16(dst, port)
	for _, in := range list {
		ip := in.address.Addr().As16()
		dst = binary.BigEndian.AppendUint16(append(append(dst, in.key[:]...), ip[:]...), in.address.Port())
	}
	return dst
}

func decodeIntroduce(b []byte) (port uint16, list []introduction, err error) {
	if len(b)%introductionSize != 2 || len(b)/introductionSize > maxIntroduced {
		return 0, nil, frame.ErrMalformed
	}
	for rest := b[2:]; len(rest) > 0; rest = rest[introductionSize:] {
		ip := netip.AddrFrom16([16]byte(rest[32:])).Unmap()
		list = append(list, introduction{crypto.PublicKey(rest), netip.AddrPortFrom(ip, binary.BigEndian.Uint16(rest[48:]))})
	}
	return binary.BigEndian.Uint16(b), list, nil
}

// An Introducer links the relays that have a common peer, although they advertise no address. It does
// nothing without Config.AutoLink. A stranger can have only its own IP address introduced.
type Introducer struct {
	cfg       *AutoLink
	discovery *discovery
	changed   bool // a relay has told its port since the last lists were sent
}

// introducerState is what an Introducer keeps for each link.
type introducerState struct {
	ip      netip.Addr // ip is the other end's IP address, if it has one.
	greeted bool       // the other relay has sent INTRODUCE
	port    uint16
}

// greet tells the other end of a new link our port.
func (i *Introducer) greet(l *Link, remote net.Addr) {
	if i.cfg == nil || remote == nil {
		return
	}
	if address, err := netip.ParseAddrPort(remote.String()); err == nil {
		l.introducer.ip = address.Addr().Unmap()
		l.Send(frame.TypeIntroduce, appendIntroduce(nil, i.cfg.Port, nil))
	}
}

// sendLists introduces the linked relays to those that have dialled us.
func (i *Introducer) sendLists(evenIfUnchanged bool) {
	if i.cfg == nil || !i.changed && !evenIfUnchanged {
		return
	}
	i.changed = false
	var list []introduction
	for key, l := range i.discovery.links.current {
		if l.introducer.port != 0 && len(list) < maxIntroduced {
			list = append(list, introduction{key, netip.AddrPortFrom(l.introducer.ip, l.introducer.port)})
		}
	}
	payload := appendIntroduce(nil, i.cfg.Port, list)
	for _, l := range i.discovery.links.current {
		if l.introducer.greeted && !l.Dialled {
			l.Send(frame.TypeIntroduce, payload)
		}
	}
}

// Handle handles INTRODUCE. It takes the lock.
func (i *Introducer) Handle(l *Link, payload []byte, now time.Time) error {
	port, list, err := decodeIntroduce(payload)
	if err != nil {
		return err
	}
	l.exec.Lock()
	defer l.exec.Unlock()
	state := &l.introducer
	if !state.ip.IsValid() {
		l.Ignore("INTRODUCE")
		return nil
	}
	if !state.greeted {
		state.greeted, state.port, i.changed = true, port, true
	}
	for _, in := range list {
		if i.mayIntroduce(l, in.address.Addr()) {
			i.dial(in, now)
		}
	}
	return nil
}

// mayIntroduce reports whether the relay at l may make us dial an address. One with less reach than
// that relay's own would mean another machine here, perhaps one that it should not see.
func (i *Introducer) mayIntroduce(l *Link, ip netip.Addr) bool {
	return i.discovery.dir.is(l.Key, Configured) && reach(ip) >= reach(l.introducer.ip)
}

// reach orders addresses: loopback, private, public.
func reach(ip netip.Addr) int {
	switch {
	case netconn.ScopeOf(ip) == netconn.Loopback:
		return 0
	case checkIP(ip, false) != nil:
		return 1
	}
	return 2
}

// dial links with an introduced relay. Its address stays out of the directory, so it is neither
// stored nor passed on.
func (i *Introducer) dial(in introduction, now time.Time) {
	d, dialled := i.discovery.dialer, 0
	for _, l := range d.links.current {
		if l.Dialled && !l.OnDemand {
			dialled++
		}
	}
	switch {
	case dialled >= TargetLinks, d.links.Get(in.key) != nil, d.dialling(in.key), d.dir.is(in.key, Configured):
	case !d.exec.Running(), !d.admission.allows(in.key, now), now.Before(d.history.get(in.key).notBefore):
	case i.cfg.Dial != nil && i.discovery.budget.AllowN(now, 1):
		d.pending[in.key] = nil
		d.start(&outgoing{dialer: d, address: "ws://" + in.address.String() + "/brep", expect: &in.key, introduced: true})
	}
}
