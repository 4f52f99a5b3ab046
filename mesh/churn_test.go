package mesh

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/transport"
)

// A latentConn delivers what it reads after a fixed time, without limiting the throughput.
type latentConn struct {
	transport.Conn
	queue chan latentFrame
}

type latentFrame struct {
	data []byte
	due  time.Time
}

func newLatentConn(conn transport.Conn, latency time.Duration) latentConn {
	c := latentConn{conn, make(chan latentFrame, 4096)}
	conn.SetReadLimit(peering.MaxMessage)
	go func() {
		defer close(c.queue)
		for {
			_, data, err := conn.Read()
			if err != nil {
				return
			}
			c.queue <- latentFrame{bytes.Clone(data), time.Now().Add(latency)}
		}
	}()
	return c
}

func (latentConn) SetReadLimit(int) {}

func (c latentConn) Read() (transport.Kind, []byte, error) {
	f, ok := <-c.queue
	if !ok {
		return 0, nil, net.ErrClosed
	}
	time.Sleep(time.Until(f.due))
	return transport.Binary, f.data, nil
}

// Several recipients move as soon as they have their messages, so that news of their earlier moves
// is still under way. Whatever is sent while one is online arrives. A legacy client gets it once and
// in order; stored mail that is still following another client may be repeated or overtaken.
func TestChurn(t *testing.T) {
	testenv.Long(t)
	for _, seed := range testenv.Seeds(t, *roamingSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) { churn(t, w, seed) })
		})
	}
}

func churn(t *testing.T, w *world, seed uint64) {
	const names = "abcde"
	random := rand.New(rand.NewPCG(seed, 0))
	var nodes []*node
	for _, name := range names {
		latency := make(map[string]time.Duration)
		for _, other := range names {
			latency[addressFor(string(other))] = time.Millisecond << random.IntN(9)
		}
		nodes = append(nodes, w.start(string(name), names, func(c *Config) {
			c.Durable = seed%4 == 0 || random.IntN(3) > 0
			dial := c.Dial
			c.Dial = func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error) {
				conn, err := dial(ctx, address, d)
				if err != nil {
					return nil, err
				}
				return newLatentConn(conn, latency[address]), nil
			}
		}))
	}
	settle()
	var pairs sync.WaitGroup
	for pair := range byte(4) {
		pairs.Go(func() { wander(t, nodes, pair, rand.New(rand.NewPCG(seed, 1+uint64(pair)))) })
	}
	pairs.Wait()
}

// wander runs one sender and one moving recipient, which is a legacy client if pair is even.
func wander(t *testing.T, nodes []*node, pair byte, random *rand.Rand) {
	pause := func() { time.Sleep(time.Millisecond << random.IntN(11)) }
	alice, id, login := nodes[pair].legacy(testenv.NumberedIdentity(1+pair)), testenv.NumberedIdentity(11+pair), (*node).legacy
	if pair%2 == 1 {
		login = (*node).attach
	}
	for round := range 15 {
		bob, prefix := login(nodes[random.IntN(len(nodes))], id), fmt.Sprint(round, "/")
		var sent, got []string
		for i := range 1 + random.IntN(4) {
			pause()
			sent = append(sent, fmt.Sprint(prefix, i))
			alice.text(id, sent[i])
		}
		for timeout := time.After(2 * time.Minute); timeout != nil && len(got) < len(sent); {
			select {
			case f := <-bob.in:
				if f.Type == frame.TypeData && strings.HasPrefix(string(f.Payload[32:]), prefix) {
					got = append(got, string(f.Payload[32:]))
				}
				if pair%2 == 1 {
					slices.Sort(got)
					got = slices.Compact(got)
				}
			case <-timeout:
				timeout = nil
			}
		}
		if !assert.Equal(t, sent, got, "pair %d, from %s (durable: %t) to %s (durable: %t)",
			pair, alice.at.name, alice.at.mesh.cfg.Durable, bob.at.name, bob.at.mesh.cfg.Durable) {
			return
		}
		pause()
		_ = bob.conn.Close()
		for range random.IntN(3) {
			alice.text(id, "offline")
			pause()
		}
	}
}
