package blind

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// TestLimits: those of the spec, where a server does not override them.
func TestLimits(t *testing.T) {
	all := relay.Limits{}.WithDefaults()
	l := all.ForDialect(Dialect{})
	assert.Equal(t, 100_000, all.Aliases)
	assert.Equal(t, []int{1 + 1<<20, 4096, 64, 400, 16 << 20}, []int{l.MessageBytes, l.Groups, l.Aliases, l.MessageBurst, l.ByteBurst})
	assert.Equal(t, []float64{200, 4 << 20}, []float64{l.MessageRate, l.ByteRate})
}

// TestSize: a frame of 1 MiB is carried. One that is longer closes the connection with 1009.
func TestSize(t *testing.T) {
	const most = 1 << 20
	frameOf := func(size int) string {
		empty := len(message("x ")) - 1
		return "x " + strings.Repeat("c", size-empty)
	}
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		a, s := r.as("a"), r.as("s")
		a.say(subscribe("x"))
		synctest.Wait()
		s.say(frameOf(most))
		assert.Equal(t, frameOf(most), a.hear())
		s.say(frameOf(most + 1))
		_, code := s.rest()
		assert.Equal(t, uint16(transport.CloseTooLarge), code)
		assert.Equal(t, map[string]uint64{"too large": 1}, r.ignored())
		a.silent()
	})
}

// TestRate: 200 messages a second, 400 at once, and 4 MiB a second, 16 MiB at
// once; the rest is delayed.
func TestRate(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		text        string
		burst, rate int
	}{
		"messages": {"x one", 400, 200},
		"bytes":    {"x " + strings.Repeat("c", 1<<19), 31, 8}, // a bit more than half a MiB
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, func(r *rig) { r.Limits.Dialects = map[string]relay.DialectLimits{"blind": {OutboxBytes: 64 << 20}} })
				a, s := r.as("a"), r.as("s")
				a.say(subscribe("x"))
				synctest.Wait()
				start, count := time.Now(), c.burst+12*c.rate
				go func() {
					for range count {
						s.say(c.text)
					}
				}()
				for range count {
					require.Equal(t, c.text, a.hear())
				}
				assert.InDelta(t, 12, time.Since(start).Seconds(), 0.2)
				assert.Empty(t, r.ignored())
			})
		})
	}
}

// TestSlow: a subscriber whose queue overflows is closed with 1013 and has missed
// nothing until then; the others get everything.
func TestSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, func(r *rig) {
			r.Limits = relay.MaxLimits()
			r.Limits.Dialects = map[string]relay.DialectLimits{"blind": {OutboxMessages: 50}}
		})
		slow, quick, s := r.dial("slow", 10), r.as("quick"), r.as("s")
		slow.say(subscribe("x"))
		quick.say(subscribe("x"))
		synctest.Wait()
		for i := range 1000 {
			s.say(fmt.Sprint("x ", i))
			require.Equal(t, fmt.Sprint("x ", i), quick.hear())
		}
		require.NoError(t, slow.SetReadDeadline(time.Now().Add(time.Hour)))
		for i := 0; ; i++ {
			_, msg, err := slow.Read()
			if err != nil {
				assert.ErrorContains(t, err, "1013")
				assert.Greater(t, i, 9)
				assert.Less(t, i, 62)
				break
			}
			require.Equal(t, fmt.Sprint("x ", i), shorthand(t, msg))
		}
		synctest.Wait()
		st := r.balance()
		assert.EqualValues(t, 1, st.Ended["overloaded"])
		assert.NotZero(t, st.Dropped)
		s.say("x last")
		assert.Equal(t, "x last", quick.hear())
	})
}

func numberedKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%x", i))
	}
	return keys
}

// TestSubscriptionFlood: 4,096 subscriptions work, a flood of further ones closes the connection,
// and then the memory is back.
func TestSubscriptionFlood(t *testing.T) {
	const most = 4096
	r := newRig(t, nil)
	before := heap()
	s, a := r.as("s"), r.as("a")
	s.say(subscribe(numberedKeys(most)...))
	s.say(rotate("a", "b"))
	require.Equal(t, rotated("a", "b"), s.hear())
	assert.Less(t, heap()-before, most*1000)
	for _, text := range []string{"k0 one", "kfff one"} {
		a.say(text)
		assert.Equal(t, text, s.hear())
	}
	s.say(subscribe(numberedKeys(2 * most)...)) // no more, since a closed pipe keeps its last message
	_, _, err := s.Read()
	assert.ErrorContains(t, err, "(1008): too many subscriptions: the limit is 4096")
	assert.EqualValues(t, 1, r.ignored()["too many subscriptions"])
	require.Eventually(t, func() bool { return r.Stats().Sessions == 1 }, 10*time.Second, time.Millisecond)
	require.NoError(t, s.Conn.Close(transport.CloseNormal, ""))
	delete(r.peers, "s")                   // its pipe holds the last message
	assert.Less(t, heap()-before, 500_000) // the maps of the router keep about 280 kB
}

func TestKeyTooLong(t *testing.T) {
	key := strings.Repeat("k", DefaultKeyBytes+1)
	for _, text := range []string{subscribe("x", key), unsubscribe(key), rotate(key, "x"), rotate("x", key), key + " a", key + "@x a", "x@" + key + " a"} {
		synctest.Test(t, func(t *testing.T) {
			a := newRig(t, nil).as("a")
			a.say(text)
			_, _, err := a.Read()
			assert.ErrorContains(t, err, "(1009): key too long: the limit is 512 bytes")
		})
	}
}

// unsealed is a Sealer that changes nothing.
type unsealed struct{}

func (unsealed) Nonce() string                            { return "n" }
func (unsealed) Open(f *frame.BlindFrame) ([]byte, error) { return f.Ciphertext, nil }
func (unsealed) Seal(_ *frame.BlindHeader, _, data []byte) (_, _ []byte, _ error) {
	return []byte("signature"), data, nil
}

func TestClientReportsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		c := NewClient(ClientConfig{
			Dial:   func(context.Context) (transport.Conn, error) { return r.dial("c", 1).Conn, nil },
			Sealer: unsealed{}, Sender: "c", FrameBytes: 2 << 20,
			Lost: func(err error, _ time.Duration) { t.Fatalf("reconnecting after %v", err) },
		})
		defer c.Close()
		for _, keys := range [][]string{numberedKeys(4097), numberedKeys(50_000), {strings.Repeat("k", 513)}} {
			c.Subscribe(keys...)
			e, err := c.Receive(t.Context())
			if e.Connected {
				_, err = c.Receive(t.Context())
			}
			require.ErrorContains(t, err, "use fewer or shorter keys")
			c.Unsubscribe(keys...)
		}
		_, err := c.Receive(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Send(t.Context(), Message{Kind: frame.BlindSnapshot, EntityID: "x", Data: make([]byte, 1<<20)}))
		e, err := c.Receive(t.Context())
		require.NoError(t, err)
		assert.ErrorContains(t, e.Err, "frame too large: the limit is 1048576 bytes")
	})
}
