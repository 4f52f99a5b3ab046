package mesh

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// withoutNumber removes the protocol number from the other relay's challenge.
type withoutNumber struct{ transport.Conn }

func (c withoutNumber) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	return kind, bytes.Replace(message, []byte("sotto\x00"), []byte("random"), 1), err
}

func TestMailWaitsForTheUpgradeOfAnOlderRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		var log bytes.Buffer
		var isUpgraded atomic.Bool
		a := w.start("a", "b", logTo(&log), func(c *Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error) {
				conn, err := dial(ctx, address, d)
				if err != nil || isUpgraded.Load() {
					return conn, err
				}
				return withoutNumber{conn}, nil
			}
		})
		settle() // the first attempt fails for another reason
		b := w.start("b", "")
		alice, bob := a.attach(testenv.NumberedIdentity(1)), b.attach(testenv.NumberedIdentity(2))
		alice.text(bob.id, "hello")
		assert.Empty(t, bob.hears(5*time.Minute))

		isUpgraded.Store(true)
		assert.Equal(t, []string{"hello"}, bob.hears(5*time.Minute))
		a.stop()
		warnings := strings.Count(log.String(), "a relay of an older release; ask its operator to upgrade it")
		assert.Positive(t, warnings)
		assert.LessOrEqual(t, warnings, 6)
	})
}
