//go:build long || medium

package letters

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/transport"
)

// upgradeProgram restarts a program that first meets a relay of another release, as when only one of the two has been
// upgraded. The rules have no exception for that, so whatever is in the program's Store must move afterwards.
func (w *world) upgradeProgram(p *program) fault {
	how, number := sim.Pick(w.dice, crash, closed, shutDown), sim.Pick[byte](w.dice, protocol.Number-1, protocol.Number+1)
	return fault{&p.faulting, func() {
		p.stop(how)
		p.meetRelease(number)
		p.start()
	}}
}

// meetRelease runs the program until a relay with another protocol number has ended its client.
func (p *program) meetRelease(number byte) {
	w := p.world
	w.Note("%s meets a relay with the protocol number %d", p.name, number)
	defer w.during(stops, p.name)()
	config := p.config
	config.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := p.config.Dial(ctx)
		if err != nil {
			return nil, err
		}
		return otherRelease{conn, number}, nil
	}
	r := p.newRun(config)
	if r == nil {
		return
	}
	defer r.cancel()
	select {
	case <-r.client.Done():
	case <-time.After(patience):
	}
	if err := r.client.Err(); !errors.Is(err, protocol.ErrOlder) && !errors.Is(err, protocol.ErrNewer) {
		w.t.Errorf("the client of %s has not refused the other release: %v", p.name, err)
	}
	w.endRun(r, closed)
	_ = r.client.Close()
}

// otherRelease is a connection on which the relay's challenge states another protocol number.
type otherRelease struct {
	transport.Conn
	number byte
}

func (c otherRelease) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	if f, malformed := frame.DecodeBrep(message); malformed == nil && f.Type == frame.TypeHandshake && len(f.Payload) == 32 {
		f.Payload[7] = c.number
	}
	return kind, message, err
}
