package stream

import (
	"errors"
	"net"
	"os"
)

// A Framer puts messages in the form that they have on the wire, and remembers
// how much of the first one is out. Its methods are called with the turn.
type Framer interface {
	// Frame appends what goes out next to b, as much as its capacity holds: the
	// rest of msgs[0] if a part of it is out, then the others. The kind is the
	// caller's. If prefix is not empty, there is one message, which consists of
	// prefix and msgs[0].
	Frame(b []byte, kind uint8, prefix []byte, msgs [][]byte) []byte

	// Advance accounts for n bytes of what Frame appended and returns how many
	// messages they complete.
	Advance(n int, prefix []byte, msgs [][]byte) (whole int)
}

// Send makes as much progress as the outlet allows, waiting for the first byte
// of it if wait is set. It returns how many messages are out whole. Many go out
// in one call: small messages cost a copy instead of a system call, and a large
// one still less than a second call or a second TLS record would.
func Send(out Outlet, p *Pools, f Framer, kind uint8, prefix []byte, msgs [][]byte, wait bool) (n int, err error) {
	if _, ok := out.(*socket); ok && !wait {
		if buf := bulk.get(); buf != nil {
			defer bulk.put(buf)
			return sendThrough(buf[:], out, f, kind, prefix, msgs, wait)
		}
	}
	buf := p.writeBuffer()
	defer p.releaseWrite(buf)
	return sendThrough(buf[:], out, f, kind, prefix, msgs, wait)
}

func sendThrough(buf []byte, out Outlet, f Framer, kind uint8, prefix []byte, msgs [][]byte, wait bool) (n int, err error) {
	for {
		b := f.Frame(buf[:0], kind, prefix, msgs[n:])
		if len(b) == 0 {
			return n, nil
		}
		took, err := out.Put(b, wait)
		n += f.Advance(took, prefix, msgs[n:])
		if took < len(b) {
			if took > 0 || n > 0 {
				err = nil // if it lasts, the next call will see it
			}
			return n, err
		}
		wait = false
	}
}

// Send is transport.Conn's Write if wait is set, and otherwise transport.TryWriter's TryWrite. The other
// arguments are those of Framer.Frame.
func (c *Conn) Send(kind uint8, prefix []byte, msgs [][]byte, wait bool) (int, error) {
	if wait {
		c.turn.Lock()
		return c.send(kind, prefix, msgs, true)
	}
	if !c.turn.TryLock() {
		if c.HasEnded() {
			return 0, net.ErrClosed
		}
		return 0, nil // somebody is in a Between
	}
	n, err := c.send(kind, prefix, msgs, false)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return n, err
}

// send is called with the turn and gives it back.
func (c *Conn) send(kind uint8, prefix []byte, msgs [][]byte, wait bool) (n int, err error) {
	defer c.turn.Unlock()
	if c.HasEnded() {
		return 0, net.ErrClosed
	}
	n, err = Send(c.out, c.pools, c.framer, kind, prefix, msgs, wait)
	if err != nil && c.HasEnded() {
		err = net.ErrClosed
	}
	return n, err
}

// Between calls f with the right to write if nobody has it, and says whether
// nobody had. After the end there is none.
func (c *Conn) Between(f func(Outlet)) bool {
	if !c.turn.TryLock() {
		return false
	}
	defer c.turn.Unlock()
	if c.HasEnded() {
		return false
	}
	f(c.out)
	return true
}
