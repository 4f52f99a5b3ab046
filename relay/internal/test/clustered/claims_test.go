package clustered

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
	"github.com/stretchr/testify/require"
)

func TestTakeover(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, old := a.login("alice"), b.loginWith("bob", relay.Claim{Acks: true})
		alice.send("bob", "1")
		alice.send("bob", "2")
		old.expect("1", "2")
		old.do(func(p *relay.Port) { p.Acknowledge(address("alice"), id("1"), nil) })
		for _, n := range []*node{c, c, a} {
			next := n.loginWith("bob", relay.Claim{Acks: true})
			next.expect("2")
			old.expectClose(transport.ClosePolicy)
			old = next
		}
	})
}

func TestRulesOfTakeover(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, _ := r.nodes()
		delayed := b.dial()
		delayed.do(func(*relay.Port) {})
		time.Sleep(time.Second) // the order of two connections is known only to within a transaction
		holder := a.loginWith("bob", relay.Claim{Strength: 1})

		require.Equal(r, relay.CodeReplaced, codeOf(delayed.claim("bob", relay.Claim{Strength: 1})))
		require.ErrorContains(r, b.dial().claim("bob", relay.Claim{Strength: 1, Weak: true}), "a weaker login cannot take over")
		require.ErrorIs(r, b.dial().claim("bob", relay.Claim{}), relay.ErrOutranked)
		require.ErrorIs(r, b.dial().claim("bob", relay.Claim{Strength: 1, InUse: relay.Reject}), relay.ErrInUse)

		require.NoError(r, delayed.claim("bob", relay.Claim{Strength: 1, Latest: true}))
		holder.expectClose(transport.ClosePolicy)
	})
}

// The client gives up on a slow node and logs in at another, before the first has decided.
func TestDelayedLoginReplacesNobody(t *testing.T) {
	for _, latest := range []bool{false, true} {
		inMemory(t, func(r *rig) {
			slow, b := r.slowNode("Update"), r.node()
			refused := make(chan error)
			go func() { refused <- slow.dial().claim("bob", relay.Claim{Latest: latest}) }()
			time.Sleep(delay / 2)
			bob := b.loginWith("bob", relay.Claim{Latest: latest})
			require.Error(r, <-refused)
			b.login("alice").send("bob", "still here")
			bob.expect("still here")
		})
	}
}

func TestUnprovenSessionCanBeReplaced(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, _ := r.nodes()
		a.loginWith("spoofed", relay.Claim{Unproven: true})
		alice := b.login("alice")
		alice.send("spoofed", "held back")
		alice.expect("held back: queued")
		b.loginWith("spoofed", relay.Claim{InUse: relay.Reject})

		a.loginWith("real", relay.Claim{Unproven: true}).do((*relay.Port).Prove)
		synctest.Wait()
		require.ErrorIs(r, b.dial().claim("real", relay.Claim{InUse: relay.Reject}), relay.ErrInUse)
	})
}

func TestTakeoverLimit(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.limits = relay.Limits{TakeoverBurst: 3, TakeoverInterval: time.Hour}
		a, b, c := r.nodes()
		for _, n := range []*node{a, b, c, a} {
			n.login("bob")
		}
		require.Equal(r, relay.CodeOverloaded, codeOf(b.dial().claim("bob", relay.Claim{})))
	})
}

func TestSimultaneousClaimsHaveOneWinner(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		for round := range 10 {
			var claims sync.WaitGroup
			for _, n := range []*node{a, b, c, a} {
				claims.Go(func() { _ = n.dial().claim(fmt.Sprint(round), relay.Claim{Latest: true}) })
			}
			claims.Wait()
			r.eventually("one session has the address", func() bool {
				holders := 0
				for _, n := range []*node{a, b, c} {
					for s := range n.Sessions() {
						if s.Address == address(fmt.Sprint(round)) {
							holders++
						}
					}
				}
				return holders == 1
			})
		}
	})
}

// A client moves while its old node has not committed what it has done.
func TestMovingClientKeepsItsOrder(t *testing.T) {
	t.Run("messages", func(t *testing.T) {
		inMemory(t, func(r *rig) {
			a, b := r.slowNode("Post"), r.node()
			bob := b.login("bob")
			a.login("alice").send("bob", "1")
			b.login("alice").send("bob", "2")
			bob.expect("1", "2")
		})
	})
	t.Run("publications", func(t *testing.T) {
		inMemory(t, func(r *rig) {
			a, b := r.slowNode("Publish"), r.node()
			bob := b.login("bob").subscribe("topic")
			for i, n := range []*node{a, b} {
				n.login("alice").do(func(p *relay.Port) { _, _ = p.PublishTopic(message("topic", fmt.Sprint(i)), relay.RetainNo) })
			}
			bob.expect("0", "1")
		})
	})
	t.Run("acknowledgements", func(t *testing.T) {
		inMemory(t, func(r *rig) {
			a, b := r.slowNode("Delete"), r.node()
			alice, bob := b.login("alice"), a.loginWith("bob", relay.Claim{Acks: true})
			alice.send("bob", "1")
			alice.send("bob", "2")
			bob.expect("1", "2")
			bob.do(func(p *relay.Port) { p.Acknowledge(address("alice"), id("1"), nil) })
			b.login("bob").expect("2")
		})
	})
}

func TestClaimWaitsForFrozenNode(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, _ := r.nodes()
		a.login("bob")
		a.memory().Pause()
		time.AfterFunc(3*time.Second, a.memory().Disconnect)
		start := time.Now()
		bob := b.login("bob")
		require.Equal(r, 3*time.Second, time.Since(start))
		b.login("alice").send("bob", "hello")
		bob.expect("hello")
	})
}

func TestSharedAddress(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		share := relay.Claim{InUse: relay.Share, Acks: true}
		alice, first, second, third := a.login("alice"), b.loginWith("bob", share), c.loginWith("bob", share), b.loginWith("bob", share)
		alice.send("bob", "1")
		for _, p := range []*peer{first, second, third} {
			p.expect("1")
		}

		// The oldest gets the inbox, although a younger one is on the same node.
		first.close()
		second.expect("1")
		alice.sendEphemeral("bob", "2")
		third.expect("2")
		second.expect("2")
		c.fail()
		third.expect("1")
	})
}

func TestStrengthClosesWeakerSessions(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		share := relay.Claim{InUse: relay.Share}
		first, second := a.loginWith("bob", share), b.loginWith("bob", share)
		require.NoError(r, second.claim("bob", relay.Claim{Strength: 1}))
		first.expectClose(transport.ClosePolicy)
		b.loginWith("bob", relay.Claim{InUse: relay.Share, Strength: 1})
		a.login("carol").send("bob", "equals stay")
		second.expect("equals stay")
		r.eventually("the inbox is empty", func() bool { return a.stored("bob") == 0 })
		third := c.loginWith("bob", relay.Claim{InUse: relay.Share, Strength: 2})
		second.expectClose(transport.ClosePolicy)
		a.login("alice").send("bob", "hello")
		third.expect("hello")
	})
}

func TestChangeOfAddress(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, _ := r.nodes()
		alice, p := a.login("alice"), b.login("old")
		require.ErrorIs(r, p.claim("alice", relay.Claim{InUse: relay.Reject}), relay.ErrInUse)
		alice.send("old", "still here")
		alice.expect("still here: delivered", "still here: stored")
		p.expect("still here")

		require.NoError(r, p.claim("new", relay.Claim{}))
		alice.send("old", "too late")
		alice.expect("too late: queued")
		a.loginWith("old", relay.Claim{InUse: relay.Reject}).expect("too late")
		alice.send("new", "moved")
		p.expect("moved")
	})
}

type connFrom struct {
	transport.Conn
	remote net.Addr
}

func (c connFrom) RemoteAddr() net.Addr { return c.remote }

func TestKick(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		bob, carol := b.login("bob"), b.login("carol")
		require.Zero(r, a.Kick(relay.Match{Address: address("bob")}, &relay.Refusal{Code: relay.CodeDenied, Close: 4000}))
		bob.expectClose(4000)

		client, server := pipe.New()
		c.Speak(r.dialect).HandleConn(connFrom{server, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}})
		a.Kick(relay.Match{Source: netip.MustParsePrefix("192.0.2.0/24")}, nil)
		(&peer{t: r.T, conn: client}).expectClose(transport.ClosePolicy)

		a.login("alice").send("carol", "unaffected")
		carol.expect("unaffected")
	})
}
