package mailbox

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// Transfers outlast the lease and the window of timestamps, and each blob still arrives once.
func TestSlowLink(t *testing.T) {
	testenv.Medium(t)
	for name, receive := range receivers {
		for _, buffer := range []int{512 << 10, 8 << 20} {
			t.Run(fmt.Sprint(name, "/", buffer), func(t *testing.T) {
				bubble(t, nil, func(t *testing.T, r *rig) {
					n := relaytest.NewNetwork(t, 1)
					f := relaytest.Faults{Bandwidth: 8000 / 3, Delay: 300 * time.Millisecond, Buffer: buffer}
					n.Set(f, f)
					web := r.client.Transport.(*http.Transport)
					web.DialContext = n.Dial(web.DialContext)
					c, err := NewClient(&ClientOptions{URL: "http://relay.test", Identity: r.bob, HTTP: r.client})
					require.NoError(t, err)
					for _, letter := range []string{"a", "b"} {
						_, err = c.Store(t.Context(), r.bob.Public(), strings.Repeat(letter, 1<<20))
						require.NoError(t, err)
					}
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					got := ""
					err = receive(c, ctx, func(_ context.Context, l *Letter) error {
						got += l.Blob[:1]
						return nil
					})
					assert.ErrorIs(t, err, context.DeadlineExceeded)
					assert.Equal(t, "ab", got)
				})
			})
		}
	}
}

// A flakyProxy answers 404 while it is broken.
type flakyProxy struct {
	http.RoundTripper
	broken atomic.Bool
}

func (p *flakyProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.broken.Load() {
		return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
	}
	return p.RoundTripper.RoundTrip(r)
}

func TestEstablishedReceiverOutlastsRejections(t *testing.T) {
	for _, receive := range receivers {
		bubble(t, nil, func(t *testing.T, r *rig) {
			p := &flakyProxy{RoundTripper: r.client.Transport}
			c, err := NewClient(&ClientOptions{URL: "http://relay.test", Identity: r.bob, HTTP: &http.Client{Transport: p}})
			require.NoError(t, err)
			_, err = c.Store(t.Context(), r.bob.Public(), "hello")
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			assert.ErrorIs(t, receive(c, ctx, func(context.Context, *Letter) error {
				p.broken.Store(true)
				return nil
			}), context.DeadlineExceeded)
			assert.ErrorIs(t, receive(c, t.Context(), nil), transport.ErrRejected)
		})
	}
}
