package netns

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"time"
)

// A Link joins a router to the public segment. The zero value is as fast as the machine.
type Link struct {
	Delay time.Duration // in each direction; this process then forwards every packet, which is slow
	Mbits int           // the rate towards the public segment in Mbit/s, behind a queue of 50 ms
}

// attach gives ns the interface eth0 on a segment.
func (n *Network) attach(ns *namespace, s *segment, addr netip.Addr, link Link) (err error) {
	port := fmt.Sprint("port", addr.As4()[3])
	if link.Delay == 0 {
		err = ns.ip("link add eth0 type veth peer name %s netns %d", port, s.bridge.thread)
	} else {
		err = n.delayedPair(ns, s.bridge, port, link.Delay)
	}
	if err == nil && link.Mbits > 0 {
		err = ns.Run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", fmt.Sprint(link.Mbits, "mbit"), "burst", "64k", "latency", "50ms")
	}
	if err != nil {
		return err
	}
	return errors.Join(
		s.bridge.ip("link set %s up master br0", port),
		ns.ip("address add %s/24 dev eth0\nlink set eth0 up\nlink set lo up", addr),
	)
}

// delayedPair is like a veth pair with a delay, for which not every kernel has netem.
func (n *Network) delayedPair(ns, bridge *namespace, port string, delay time.Duration) error {
	var near, far *os.File
	var forwarders sync.WaitGroup
	n.closers = append(n.closers, func() {
		_, _ = near.Close(), far.Close()
		forwarders.Wait()
	})
	if err := errors.Join(
		ns.Do(func() (err error) { near, err = openTAP("eth0"); return err }),
		bridge.Do(func() (err error) { far, err = openTAP(port); return err }),
	); err != nil {
		return err
	}
	forwarders.Go(func() { forward(near, far, delay) })
	forwarders.Go(func() { forward(far, near, delay) })
	return nil
}

// forward copies packets after a delay, until from is closed.
func forward(to, from *os.File, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 4096)
	go func() {
		defer close(queue)
		for buf := make([]byte, 2048); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			queue <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range queue {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // an interface that is down loses the packet
	}
}
