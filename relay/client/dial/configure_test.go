package dial

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

func TestConfigureStillFailsAtOnce(t *testing.T) {
	r := startRelay(t)
	refusing := httptest.NewServer(http.NotFoundHandler())
	defer refusing.Close()
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	o := &Options{Configure: func(c *client.Config) {
		c.Store, c.Files = inbox.NewMemoryState(nil), &client.FilePolicy{Accept: client.SaveTo(t.TempDir(), client.SaveLimits{})}
		c.Trace = &client.Trace{Disconnected: func(err error, _ time.Duration) {
			t.Error("a retry was announced after", err)
			cancel()
		}}
	}}
	id := testenv.Identity(t)

	_, err := Connect(ctx, "ftp://relay.example", id, o)
	assert.ErrorContains(t, err, "unsupported URL scheme")
	_, err = Connect(ctx, r.ws+"#"+id.Public().String(), id, o)
	assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))
	_, err = Connect(ctx, refusing.URL, id, o)
	assert.ErrorIs(t, err, transport.ErrRejected)
	_, err = Connect(ctx, "tcp://"+testenv.FreeAddress(t), id, o)
	assert.ErrorContains(t, err, "refused")
	assert.NoError(t, ctx.Err())
}

func TestConfigureKeepsTheTrace(t *testing.T) {
	r := startRelay(t)
	events := make(chan string, 10)
	trace := &client.Trace{
		Connected:    func(handshake.Relay) { events <- "connected" },
		Disconnected: func(error, time.Duration) { events <- "disconnected" },
	}
	conns := make(chan transport.Conn, 10)
	c, err := Connect(r.ctx, r.ws, testenv.Identity(t), &Options{Configure: func(c *client.Config) {
		dial := c.Dial
		c.Trace, c.BackoffMin = trace, time.Millisecond
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			conns <- conn
			return conn, err
		}
	}})
	require.NoError(t, err)
	defer c.Close()
	require.NotEmpty(t, conns, "the configured Dial was not used")
	require.NotEmpty(t, events, "the configured Trace was not used")
	_ = (<-conns).Close(transport.CloseNormal, "")
	for _, want := range []string{"connected", "disconnected", "connected"} {
		select {
		case got := <-events:
			require.Equal(t, want, got)
		case <-r.ctx.Done():
			require.FailNow(t, "no event", want)
		}
	}
}

func TestConfigureStartsOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failed atomic.Bool
		o := &Options{Configure: func(c *client.Config) {
			c.StartOffline, c.Trace = true, &client.Trace{Disconnected: func(error, time.Duration) { failed.Store(true) }}
			c.Dial = func(context.Context) (transport.Conn, error) { return nil, io.EOF }
		}}
		config, err := Config("ws://relay.example", nil, o)
		require.NoError(t, err)
		require.True(t, config.StartOffline)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c, err := Connect(ctx, "tcp://"+testenv.FreeAddress(t), testenv.Identity(t), o)
		require.NoError(t, err)
		defer c.Close()
		synctest.Wait()
		assert.True(t, failed.Load(), "the failed attempt was not reported")
		assert.NoError(t, c.Err())
	})
}
