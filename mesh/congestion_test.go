package mesh

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// Live and stored messages cross a link of 64 kbit/s once, and the link stays up.
func TestLargeMessagesOnSlowLink(t *testing.T) {
	testenv.Medium(t)
	for _, stored := range []bool{false, true} {
		bubble(t, func(t *testing.T, w *world) {
			n, l := relaytest.NewNetwork(t, 1), relaytest.NewListener()
			f := relaytest.Faults{Bandwidth: 8000, Delay: 300 * time.Millisecond, Buffer: 2 << 20}
			n.Set(f, f)
			b := w.start("b", "", func(c *Config) { c.Dial = nil })
			b.wg.Go(func() {
				_ = b.srv.Serve(tcp.NewListener(l, brepconn.Framing{}, nil), brep.Dialect{Identity: b.id, Mesh: b.mesh, Durable: true})
			})
			var dials atomic.Int32
			a := w.start("a", "b", func(c *Config) {
				c.Dial = func(ctx context.Context, address string, _ *net.Dialer) (transport.Conn, error) {
					dials.Add(1)
					return tcp.Dialer(address, brepconn.Framing{}, &tcp.DialOptions{Dial: n.Dial(l.Dial)})(ctx)
				}
			})
			settle()
			ann, id, large := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2), strings.Repeat("x", 3<<20)
			if stored {
				ann.text(id, large)
				settle()
			}
			bob := b.attach(id)
			settle()
			if !stored {
				ann.text(id, large)
			}
			time.Sleep(2 * time.Minute)
			bob.text(ann.id, "its receipt is behind the large one")
			ann.text(id, "next")
			got := slices.DeleteFunc(bob.hears(6*time.Minute), func(s string) bool { return strings.HasPrefix(s, "its receipt") })
			assert.True(t, slices.Equal([]string{large, "next"}, got), "%.20q", got)
			assert.Zero(t, a.stored())
			assert.EqualValues(t, 1, dials.Load())
		})
	}
}
