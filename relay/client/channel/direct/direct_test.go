package direct

import (
	"context"
	"io"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

func TestChannelsMoveToOnePath(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connect(t)
		require.Equal(t, 4*relayDelay, echo(t, a, b), "the channel is usable at once")
		require.Equal(t, "through the relay", a.Path().String())
		require.Zero(t, r.lan.portsOpened())

		require.Equal(t, r.bob.host.subnet.Addr(), r.alice.expect(t, nil).Remote.Addr())
		require.Equal(t, r.alice.host.subnet.Addr(), r.bob.expect(t, nil).Remote.Addr())
		require.Less(t, echo(t, a, b), relayDelay)
		require.Contains(t, a.Path().String(), "direct to 192.168.1.3:")

		c, d := r.connect(t) // the second of two: the attempt took none of the quota
		require.True(t, c.Path().Direct && d.Path().Direct)
		require.Less(t, echo(t, c, d), relayDelay)
		both(r.lan.Network, relaytest.Faults{Delay: 3 * relayDelay}) // so that the relay brings the ABORT first
		require.NoError(t, c.Close())
		time.Sleep(10 * time.Minute)
		require.True(t, a.Path().Direct && b.Path().Direct, "neither an ABORT through the relay nor idling ends the path")
		require.Equal(t, 2, r.lan.portsOpened())
	})
}

func TestATransferDoesNotWaitASecond(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connect(t)
		started := time.Now()
		wait := transfer(t, b, a, 2<<20)
		r.expectPath(t)
		require.Less(t, time.Since(started), firstAttemptDelay)
		wait()
	})
}

func TestSeriesOfShortChannels(t *testing.T) {
	testenv.Medium(t)
	for _, pause := range []time.Duration{0, 20 * time.Second} {
		for _, want := range []error{nil, ErrDeclined} {
			inRig(t, func(t *testing.T, r *rig) {
				if want != nil {
					r.bob.open(t, nil)
				}
				series := func() (last channel.Path) {
					for end := time.Now().Add(8*time.Second + 3*pause); time.Now().Before(end); time.Sleep(pause) {
						a, b := r.connect(t)
						echo(t, a, b)
						require.NoError(t, a.Close())
						last = a.Path()
					}
					return last
				}
				require.Equal(t, want == nil, series().Direct, pause)
				require.Len(t, r.alice.changes, 1)
				if r.alice.expect(t, want); want == nil {
					r.bob.expect(t, nil)
					r.lan.Cut()
					require.True(t, series().Direct, "a lost path is replaced")
				}
			})
		}
	}
}

func TestRareShortChannelsStayOnTheRelay(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		for range 3 {
			a, _ := r.connect(t)
			require.NoError(t, a.Close())
			time.Sleep(61 * time.Second)
		}
		require.Zero(t, r.lan.portsOpened())
	})
}

func TestPathOutlivesItsChannelsByAMinute(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connectDirectly(t)
		for _, pause := range []time.Duration{59 * time.Second, 61 * time.Second} {
			require.NoError(t, a.Close())
			time.Sleep(pause)
			require.True(t, b.Path().Direct, "a channel that has ended keeps its last path")
			a, b = r.connect(t)
			require.Equal(t, pause < time.Minute, a.Path().Direct)
		}
		r.expectPath(t) // and nothing was reported while there was no channel
	})
}

func TestNoSocketWithoutConsent(t *testing.T) {
	nobody := channel.Allow()
	for name, c := range map[string]struct {
		alice, bob func(crypto.PublicKey) bool
		want       error
	}{
		"neither":                 {},
		"only the listener":       {bob: channel.AllowAll},
		"only the dialer":         {alice: channel.AllowAll, want: ErrDeclined},
		"the listener refuses":    {alice: channel.AllowAll, bob: nobody, want: ErrDeclined},
		"the dialer does not ask": {alice: nobody, bob: channel.AllowAll, want: errNotAllowed},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				r.alice.open(t, c.alice)
				r.bob.open(t, c.bob)
				a, b := r.connect(t)
				if time.Sleep(time.Minute); c.want == ErrDeclined {
					r.alice.expect(t, ErrDeclined)
				}
				echo(t, a, b)
				require.Equal(t, channel.Path{Err: c.want}, a.Path())
				require.Zero(t, len(r.alice.changes)+len(r.bob.changes), "it is not tried again")
				require.Zero(t, r.lan.portsOpened())
			})
		})
	}
}

func TestLateConsent(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		var allowed atomic.Bool
		r.alice.open(t, func(crypto.PublicKey) bool { return allowed.Load() })
		r.connect(t)
		time.Sleep(5 * time.Second)
		allowed.Store(true)
		r.expectPath(t)
	})
}

type proxiedConn struct{ transport.Conn }

func (proxiedConn) Value(key any) any {
	if key == (netconn.Dialed{}) {
		return &netconn.Dialed{Proxied: true}
	}
	return nil
}

func TestProxy(t *testing.T) {
	for proxied, want := range []error{errProxied, ErrDeclined} { // Alice, then Bob
		synctest.Test(t, func(t *testing.T) {
			clients := 0
			r := newRig(t, &relaytest.PairOptions{Client: func(c *client.Config) {
				if dial := c.Dial; clients == proxied {
					c.Dial = func(ctx context.Context) (transport.Conn, error) {
						conn, err := dial(ctx)
						return proxiedConn{conn}, err
					}
				}
				clients++
			}})
			r.connect(t)
			r.alice.expect(t, want)
			time.Sleep(time.Minute)
			require.Empty(t, r.alice.changes)
			require.Zero(t, r.lan.portsOpened(), "neither side has gathered anything")
		})
	}
}

func TestSilentCut(t *testing.T) {
	for name, dialerSends := range map[string]bool{"the dialer sends": true, "the listener sends": false} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				healthy := relaytest.Faults{Delay: time.Millisecond, Bandwidth: 1 << 20}
				both(r.lan.Network, healthy)
				from, to := r.connectDirectly(t)
				if !dialerSends {
					from, to = to, from
				}
				wait := transfer(t, from, to, 3<<20)
				time.Sleep(1100 * time.Millisecond)
				both(r.lan.Network, relaytest.Faults{BlackHole: true})
				require.Less(t, wait(), 2*time.Second)
				for _, s := range []*side{r.alice, r.bob} {
					require.Contains(t, []error{errSilent, routing.ErrPeerLeft}, (<-s.changes).Err)
				}
				r.lan.Cut()
				both(r.lan.Network, healthy)
				r.expectPath(t)
			})
		})
	}
}

func TestPeerFollowsToTheRelay(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connectDirectly(t)
		time.Sleep(time.Second)
		both(r.lan.Network, relaytest.Faults{BlackHole: true})
		require.Less(t, echo(t, a, b), 1500*time.Millisecond)
		require.Equal(t, "through the relay ("+errSilent.Error()+")", r.alice.expect(t, errSilent).String())
		r.bob.expect(t, routing.ErrPeerLeft)
	})
}

func TestNewChannelAfterASilentCut(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, _ := r.connectDirectly(t)
		require.NoError(t, a.Close())
		time.Sleep(5 * time.Second)
		both(r.lan.Network, relaytest.Faults{BlackHole: true})
		started := time.Now()
		a, b := r.connect(t)
		echo(t, a, b)
		require.Less(t, time.Since(started), 2*time.Second, "only one side waits for the path")
	})
}

func TestRepeatedResets(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		both(r.relay, relaytest.Faults{Delay: relayDelay, Bandwidth: 100 << 10})
		both(r.lan.Network, relaytest.Faults{Delay: time.Millisecond, Bandwidth: 1 << 20})
		a, b := r.connect(t)
		forth, back := transfer(t, a, b, 3<<20), transfer(t, b, a, 3<<20)
		for range 3 {
			r.expectPath(t)
			time.Sleep(300 * time.Millisecond)
			r.lan.Cut()
			r.alice.expect(t, errBroken)
			r.bob.expect(t, errBroken)
		}
		forth()
		back()
	})
}

func TestSlowLinkIsNotSilence(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connectDirectly(t)
		both(r.lan.Network, relaytest.Faults{Delay: 100 * time.Millisecond, Bandwidth: 4000})
		transfer(t, a, b, 100_000)()
		require.Empty(t, r.alice.changes)
	})
}

func TestPathSlowerThanTheRelay(t *testing.T) {
	testenv.Medium(t)
	for bandwidth, want := range map[int]error{100 << 10: errSlow, 300 << 10: nil} {
		inRig(t, func(t *testing.T, r *rig) {
			both(r.relay, relaytest.Faults{Delay: relayDelay, Bandwidth: 400 << 10})
			both(r.lan.Network, relaytest.Faults{Delay: time.Millisecond, Bandwidth: bandwidth})
			a, b := r.connect(t)
			wait := transfer(t, b, a, 8<<20)
			r.expectPath(t)
			time.Sleep(7 * time.Second)
			require.Equal(t, want, b.Path().Err)
			wait()
		})
	}
}

func TestSlowReaderIsNotASlowPath(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		both(r.relay, relaytest.Faults{Delay: relayDelay, Bandwidth: 100 << 10})
		a, _ := r.connect(t)
		go a.NetConn().Write(make([]byte, 5<<20))
		r.expectPath(t)
		time.Sleep(20 * time.Second)
		require.Empty(t, r.alice.changes)
	})
}

func TestRelayDown(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connectDirectly(t)
		both(r.relay, relaytest.Faults{Cut: 1})
		r.relay.Cut()
		time.Sleep(5 * time.Minute)
		echo(t, a, b)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := r.alice.mux.Dial(ctx, r.bob.Key(), "test")
		require.ErrorIs(t, err, context.DeadlineExceeded, "dials wait")

		conn := a.NetConn()
		_, err = conn.Write(make([]byte, 1<<20))
		require.NoError(t, err)
		conn.Close()
		r.alice.Close()
		n, err := io.Copy(io.Discard, b.NetConn())
		require.NoError(t, err)
		require.EqualValues(t, 1<<20, n, "closing the client delivers the rest")
		require.ErrorIs(t, b.Err(), channel.ErrPeerClosed)
		time.Sleep(time.Second)
		require.Empty(t, r.bob.changes, "the end of the path concerned no channel")
	})
}

func TestStalledPathIsKeptWhileTheRelayIsDown(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connectDirectly(t)
		both(r.relay, relaytest.Faults{Cut: 1})
		r.relay.Cut()
		both(r.lan.Network, relaytest.Faults{Delay: 5 * time.Second})
		echo(t, a, b)
		require.Empty(t, r.alice.changes)

		both(r.lan.Network, relaytest.Faults{BlackHole: true})
		time.AfterFunc(10*time.Second, func() { both(r.relay, relaytest.Faults{Delay: relayDelay}) })
		echo(t, a, b)
		require.False(t, a.Path().Direct, "a dead path is left when the relay returns")
	})
}

func TestBothCarriersFail(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, _ := r.connectDirectly(t)
		both(r.relay, relaytest.Faults{BlackHole: true})
		both(r.lan.Network, relaytest.Faults{BlackHole: true})
		<-a.Done()
		require.ErrorIs(t, a.Err(), channel.ErrTimeout)
	})
}

func TestBackoff(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.lan.setFirewall(true)
		a, b := r.connect(t)
		require.ErrorContains(t, (<-r.alice.changes).Err, "the relay has no STUN service")
		require.Len(t, r.lan.dials(), 2*4, "four tries on each side")
		for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
			started := time.Now()
			require.ErrorContains(t, (<-r.alice.changes).Err, "no direct connection could be made")
			require.Equal(t, seconds*time.Second+connectTimeout, time.Since(started).Truncate(time.Second))
		}
		echo(t, a, b)

		opened := r.lan.portsOpened()
		a.Close()
		r.connect(t)
		time.Sleep(10 * time.Second)
		require.Equal(t, opened, r.lan.portsOpened(), "new channels wait as well")

		r.lan.setFirewall(false)
		started := time.Now()
		r.relay.Cut()
		r.alice.expect(t, nil)
		require.Less(t, time.Since(started), dialerBackoff.Min, "a new connection to the relay ends the wait")
	})
}

func TestListenerBacksOffToo(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		r.lan.setFirewall(true)
		for i := range freeFailures + 2 {
			r.alice.mux.Close()
			r.alice.open(t, channel.AllowAll) // it knows nothing of earlier failures
			r.connect(t)
			require.Equal(t, i > freeFailures, (<-r.alice.changes).Err == errPeerLimit, i)
			time.Sleep(time.Second)
		}
	})
}

func TestBlockClosesThePath(t *testing.T) {
	for name, limit := range map[string]time.Duration{"same client": time.Second, "another process": 6 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, &relaytest.PairOptions{Client: func(c *client.Config) { c.Secondary = true }})
			blocker := r.bob.Peer
			if name != "same client" {
				blocker = r.pair.Peer(t, r.bob.Identity)
			}
			a, b := r.connectDirectly(t)
			require.NoError(t, blocker.Block(t.Context(), r.bob.Key()))
			time.Sleep(20 * time.Second)
			require.True(t, b.Path().Direct, "another key")
			require.NoError(t, blocker.Block(t.Context(), r.alice.Key()))
			time.Sleep(limit)
			require.Equal(t, channel.Path{Err: errBlocked}, b.Path(), name)
			require.NoError(t, a.Send(t.Context(), []byte("let me in")))
			_, err := b.Receive(t.Context())
			require.ErrorIs(t, err, channel.ErrTimeout)
		})
	}
}

func TestPeersThatAllDialEachOther(t *testing.T) {
	testenv.Medium(t)
	inRig(t, func(t *testing.T, r *rig) {
		var muxes []*channel.Mux
		var keys []crypto.PublicKey
		for i := range byte(maxAttempts + 1) {
			peer, at := r.pair.Peer(t, nil), host{r.lan, netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, 1, 10 + i}), 24)}
			mux := channel.New(peer.Client, &channel.Options{Direct: newOn(at, channel.AllowAll, nil)})
			_, err := mux.Listen(t.Context(), "test", channel.AllowAll)
			require.NoError(t, err)
			muxes, keys = append(muxes, mux), append(keys, peer.Key())
		}
		var dials sync.WaitGroup
		for i, mux := range muxes {
			for _, key := range slices.Concat(keys[:i], keys[i+1:]) {
				dials.Go(func() {
					c, err := mux.Dial(t.Context(), key, "test")
					if time.Sleep(30 * time.Second); assert.NoError(t, err) {
						assert.True(t, c.Path().Direct, c.Path().Err)
					}
				})
			}
		}
		dials.Wait()
	})
}

func TestChannelThatEndsDuringTheAttemptIsNoRefusal(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, _ := r.connect(t)
		time.Sleep(firstAttemptDelay - relayDelay)
		require.NoError(t, a.Close())
		a, _ = r.connect(t)
		time.Sleep(10 * time.Second)
		require.True(t, a.Path().Direct, a.Path().Err)
	})
}

func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimits()
		take := func(keys int, end func(*slot)) (taken int) {
			for i := range 1000 {
				if s := l.tryAcquire(t.Context(), crypto.PublicKey{byte(i % keys)}, false); s != nil {
					taken++
					end(s)
				}
			}
			return taken
		}
		for keys, want := range map[int][3]int{1: {2, 15, 16}, 100: {4, 30, 64}} {
			l = newLimits()
			require.Equal(t, want[0], take(keys, func(*slot) {}), "attempts at once")
			l = newLimits()
			require.Equal(t, want[1], take(keys, func(s *slot) { s.attempted(0); s.release(false, true) }), "attempts a minute")
			time.Sleep(keyMemory + time.Second)
			l.tryAcquire(t.Context(), crypto.PublicKey{255}, false)
			require.Len(t, l.keys, 1, "old keys are forgotten")
			l = newLimits()
			paths := 0
			for range 5 {
				paths += take(keys, func(s *slot) { s.attempted(0) })
				time.Sleep(keyMemory)
			}
			require.Equal(t, want[2], paths)
		}
	})
}
