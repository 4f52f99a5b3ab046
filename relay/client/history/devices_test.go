package history

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// plainDevice has no Store, and accepts only the groups whose logs it opens.
func plainDevice(c *client.Config) {
	c.Store, c.AcceptGroup = nil, nil
}

// join has a new member open the group's log and append to it.
func (w *world) join(change ...func(*client.Config)) *person {
	p := w.person()
	require.NoError(w, p.Close())
	p.connect(change...)
	w.write(w.ann.open(nil), "first")
	require.NoError(w, w.ann.group().Add(w.Context(), p.key()))
	synctest.Wait()
	w.write(p.open(nil), "second")
	return p
}

func TestNextDeviceFindsAGroupThatWasJoinedJustBeforeClose(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		carol := w.join(plainDevice)
		require.NoError(t, carol.Close())
		carol.connect(plainDevice)
		time.Sleep(time.Second)
		require.Len(t, carol.Client.Groups(), 1)
	})
}

// A deafConn loses all that arrives once isDeaf is set.
type deafConn struct {
	transport.Conn
	isDeaf *atomic.Bool
}

func (c deafConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, b, err := c.Conn.Read()
		if err != nil || !c.isDeaf.Load() {
			return kind, b, err
		}
	}
}

func TestCloseWaitsLittleToRecordAGroup(t *testing.T) {
	timeOfClose := func(p *person) time.Duration {
		start := time.Now()
		require.NoError(t, p.Close())
		return time.Since(start)
	}
	inWorld(t, nil, func(w *world) {
		carol := w.join(plainDevice)
		w.stop()
		synctest.Wait()
		require.Zero(t, timeOfClose(carol), "without a connection")
	})
	inWorld(t, nil, func(w *world) {
		var isDeaf atomic.Bool
		carol := w.join(plainDevice, func(c *client.Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context) (transport.Conn, error) {
				conn, err := dial(ctx)
				return deafConn{conn, &isDeaf}, err
			}
		})
		isDeaf.Store(true)
		require.Equal(t, time.Second, timeOfClose(carol), "at a silent relay")
	})
}
