package ws

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/transport"
)

// readParking reads as a relay does. It passes each message to got, and sends the final error.
func readParking(t *testing.T, c *conn, parks *atomic.Int64, got func([]byte)) <-chan error {
	require.True(t, c.EnableParking())
	ended := make(chan error, 1)
	var read func()
	read = func() {
		for {
			switch _, b, err := c.Read(); err {
			case nil:
				got(b)
			case transport.ErrIdle:
				parks.Add(1)
				c.Park(read)
				return
			default:
				ended <- err
				return
			}
		}
	}
	go read()
	return ended
}

func TestParkedPeerIsSilent(t *testing.T) {
	_, server := connect(t, false, nil, &Options{ConnOptions: ConnOptions{IdleTimeout: 100 * time.Millisecond}}, nil)
	var parks atomic.Int64
	select {
	case err := <-readParking(t, server, &parks, nil):
		assert.Equal(t, &transport.CloseError{Code: transport.CloseTryLater, Reason: "idle timeout"}, err)
	case <-time.After(20 * time.Second):
		t.Error("no idle timeout")
	}
}

// TestParkingLosesNothing sends bursts of pings and messages to connections that park at every
// opportunity, so that input races with Park. Over TLS a burst is several records.
func TestParkingLosesNothing(t *testing.T) {
	var wg sync.WaitGroup
	for _, secure := range []bool{false, true, false, true} {
		client, server := connect(t, secure, nil, nil, nil)
		var parks atomic.Int64
		got := make(chan uint64, 3)
		readParking(t, server, &parks, func(b []byte) {
			server.EnableParking()
			got <- binary.BigEndian.Uint64(b)
		})
		wg.Go(func() {
			for next := uint64(0); next < 900; next += 3 {
				if next%30 == 0 {
					client.w.queue.addPing([]byte{})
					client.flushControls()
				}
				for i := range uint64(3) {
					msg := binary.BigEndian.AppendUint64(nil, next+i)
					assert.NoError(t, send(client, transport.Binary, append(msg, make([]byte, next%7*3000)...)))
				}
				for i := range uint64(3) {
					select {
					case n := <-got:
						assert.Equal(t, next+i, n)
					case <-time.After(20 * time.Second):
						t.Errorf("message %d did not arrive", next+i)
						return
					}
				}
			}
			assert.Positive(t, parks.Load())
		})
	}
	wg.Wait()
}
