package netns

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// A Host has a loopback interface and the interface eth0.
type Host struct {
	*namespace
	Addr   netip.Addr // of eth0
	Public netip.Addr // as the public segment sees it
}

func (n *Network) newHost(s *segment) (*Host, error) {
	ns, err := n.newNamespace()
	if err != nil {
		return nil, err
	}
	addr := s.nextAddr()
	if err := n.attach(ns, s, addr, Link{}); err != nil {
		return nil, err
	}
	// Packets are dropped on arrival, because a sender would notice a rule of its own.
	return &Host{ns, addr, addr}, ns.nft(`table ip host {
		set cut { type ipv4_addr; }
		chain incoming { type filter hook input priority filter; ip saddr @cut drop; }
	}`)
}

// Cut silently drops the IPv4 traffic between two hosts, until Restore is called.
func Cut(a, b *Host) error { return errors.Join(a.editCut("add", b), b.editCut("add", a)) }

// Restore undoes Cut.
func Restore(a, b *Host) error { return errors.Join(a.editCut("delete", b), b.editCut("delete", a)) }

func (h *Host) editCut(verb string, peer *Host) error {
	source := peer.Public
	if h.Public == peer.Public {
		source = peer.Addr
	}
	return h.nft(fmt.Sprintf("%s element ip host cut { %s }", verb, source))
}

// Received returns the number of bytes that have arrived on eth0, headers included. At a relay,
// that counts each relayed byte once.
func (h *Host) Received() (int64, error) {
	var table []byte
	if err := h.Do(func() (err error) {
		table, err = os.ReadFile("/proc/thread-self/net/dev")
		return err
	}); err != nil {
		return 0, err
	}
	_, row, _ := strings.Cut(string(table), "eth0:")
	count, _, _ := strings.Cut(strings.TrimSpace(row), " ")
	return strconv.ParseInt(count, 10, 64)
}
