package mesh

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

var roamingSeeds = flag.Uint64("roaming-seeds", 4, "number of seeds for TestRoaming and TestChurn")

// A delayedConn takes some time for each message that it reads.
type delayedConn struct {
	transport.Conn
	delay time.Duration
}

func (c delayedConn) Read() (transport.Kind, []byte, error) {
	defer time.Sleep(c.delay)
	return c.Conn.Read()
}

// Recipients come, go and move while relays are killed. Whatever is sent while one is online arrives,
// in order.
func TestRoaming(t *testing.T) {
	testenv.Medium(t)
	for _, seed := range testenv.Seeds(t, *roamingSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) { roam(t, w, seed) })
		})
	}
}

func roam(t *testing.T, w *world, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	delay := upTo(50 * time.Millisecond)
	configure := func(c *Config) {
		c.Durable = seed&2 == 0 || c.Advertise != addressFor("e")
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error) {
			conn, err := dial(ctx, address, d)
			return delayedConn{conn, delay}, err
		}
	}
	const names = "abcde"
	var nodes []*node
	for _, name := range names {
		nodes = append(nodes, w.start(string(name), names, configure))
	}
	settle()
	alice, id, login := nodes[0].legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2), (*node).legacy
	if seed&1 == 1 {
		login = (*node).attach
	}
	var killed *node
	for round := range 12 {
		at := nodes[1+random.IntN(4)]
		if at == killed {
			continue
		}
		bob := login(at, id)
		var sent []string
		for i := range 1 + random.IntN(5) {
			sent = append(sent, fmt.Sprint(round, "/", i))
			alice.text(id, sent[i])
			time.Sleep(upTo(200 * time.Millisecond))
		}
		got := slices.DeleteFunc(bob.hears(30*time.Second), func(s string) bool { return !slices.Contains(sent, s) })
		require.Equal(t, sent, got, "at %s", at.name)

		if killed != nil {
			killed.run(names, configure)
			killed = nil
			settle()
		}
		if random.IntN(3) == 0 {
			killed = at
			at.kill()
		}
		bob.close()
		for range random.IntN(4) {
			alice.text(id, "offline")
			time.Sleep(upTo(time.Second))
		}
	}
}
