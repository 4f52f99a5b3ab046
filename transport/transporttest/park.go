package transporttest

import (
	"errors"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// A parkingConn reads as the user of a Parker does, but waits for each resume.
type parkingConn struct {
	transport.Conn
	parker transport.Parker
	parked func() // called after each Park
}

// parking skips the test unless c can be parked.
func parking(t *testing.T, c transport.Conn, parked func()) parkingConn {
	p, ok := c.(transport.Parker)
	if !ok || !p.EnableParking() {
		t.Skip("the Conn is no transport.Parker, or cannot be parked: it keeps a goroutine while it is idle")
	}
	return parkingConn{c, p, parked}
}

func (c parkingConn) Read() (transport.Kind, []byte, error) {
	for {
		k, b, err := c.Conn.Read()
		if err != transport.ErrIdle {
			return k, b, err
		}
		resumed := make(chan struct{})
		c.parker.Park(func() { close(resumed) }) // a second call panics
		c.parked()
		select {
		case <-resumed:
		case <-time.After(30 * time.Second):
			return 0, nil, errors.New("the parked connection was not resumed")
		}
	}
}

// testPark parks a connection that has input in its buffers, and then one that has none.
func testPark(t *testing.T, traits Traits, a, b transport.Conn) {
	small, large := traits.letter(transport.Text, 10), traits.letter(transport.Binary, 2000)
	c := parking(t, b, func() {})
	wait := ahead(t, func() error { return send(a, large.kind, large.body, large.body, large.body) })
	for range 3 {
		mustRead(t, c, large)
		c.parker.EnableParking() // so that it need not wait for the quiet
	}
	wait()
	parks := 0
	c.parked = func() {
		parks++
		if parks == 1 { // it may be resumed without a reason, and parked again
			transfer(t, b, a, small)
			wait = sendAhead(t, a, small, large)
		}
	}
	mustRead(t, c, small, large)
	wait()
}

func testParkDeadline(t *testing.T, traits Traits, a, b transport.Conn) {
	c := parking(t, b, func() { b.SetReadDeadline(time.Now().Add(5 * time.Millisecond)) })
	if _, _, err := c.Read(); !isTimeout(err) {
		t.Fatalf("Read after a deadline that was set while the connection was parked: %v", err)
	}
	b.SetReadDeadline(time.Time{})
	l := traits.letter(transport.Binary, 10)
	c.parked = func() {}
	transfer(t, a, c, l)
}

func testParkClose(t *testing.T, _ Traits, _, b transport.Conn) {
	parking(t, b, nil)
	if _, _, err := b.Read(); err != transport.ErrIdle {
		t.Fatalf("Read without input: %v", err)
	}
	failed := make(chan error)
	b.(transport.Parker).Park(func() { failed <- readFails(b) })
	b.Close(transport.CloseNormal, "")
	select {
	case err := <-failed:
		if err == transport.ErrIdle {
			t.Error("a closed connection is reported as idle")
		}
	case <-time.After(30 * time.Second):
		t.Error("Close did not resume the parked connection")
	}
}

func testParkPeerClose(t *testing.T, traits Traits, a, b transport.Conn) {
	c := parking(t, b, func() { a.Close(transport.ClosePolicy, "enough") })
	if err := readFails(c); !traits.isClosed(err, transport.ClosePolicy, "enough") {
		t.Errorf("Read after the peer closed a parked connection: %v", err)
	}
}
