package client

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// A tokenWatch notes the ways in which a relay is offered a token.
type tokenWatch struct {
	transport.Conn
	note func(way string)
}

func (w tokenWatch) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, msg := range msgs {
		switch f, _ := frame.DecodeBrep(msg); {
		case f.Type == frame.TypeHandshake && f.Flags&frame.FlagLoginToken != 0:
			w.note("login")
		case f.Type == frame.TypeRequest && bytes.Contains(f.Payload, []byte("secret")):
			w.note("renewal")
		}
	}
	return w.Conn.Write(k, msgs)
}

func TestDiscoveredRelayGetsATokenOnlyWithShareToken(t *testing.T) {
	for _, c := range []struct {
		fixed, share bool
		want         []string
	}{
		{},
		{fixed: true},
		{share: true, want: []string{"dial", "login", "renewal"}},
		{fixed: true, share: true, want: []string{"dial", "login"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			home, discovered := newRig(t).start(), newRig(t).start()
			var mu sync.Mutex
			var ways []string
			note := func(way string) {
				mu.Lock()
				defer mu.Unlock()
				if !slices.Contains(ways, way) {
					ways = append(ways, way)
				}
			}
			dial := func(ctx context.Context) (transport.Conn, error) {
				if transport.TokenOf(ctx) != "" {
					note("dial")
				}
				conn, err := discovered.dial(ctx)
				return tokenWatch{conn, note}, err
			}
			a := home.client(testenv.NumberedIdentity(1), func(config *Config) {
				config.ShareToken = c.share
				config.Discover = func(string) transport.Dialer { return dial }
				config.Dial = func(ctx context.Context) (transport.Conn, error) {
					assert.Equal(t, "secret", transport.TokenOf(ctx))
					return home.dial(ctx)
				}
				if c.fixed {
					config.Token = "secret"
					return
				}
				config.Credential = func(context.Context) (string, time.Time, error) {
					return "secret", time.Now().Add(time.Minute), nil
				}
			})
			synctest.Wait()
			news := frame.NodeInfo{Subtype: frame.NodeInfoAddServer, Address: "wss://discovered.example"}
			payload, err := news.Append(nil)
			require.NoError(t, err)
			a.keeper.LearnRelays(handshake.Relay{}, payload)
			home.stop()
			time.Sleep(3 * time.Minute)
			require.True(t, a.requests.Online())
			require.NoError(t, a.Close())
			require.Equal(t, 2, discovered.dialled(), "a probe and a login")
			require.Equal(t, c.want, ways)
		})
	}
}
