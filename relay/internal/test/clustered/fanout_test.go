package clustered

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/relay"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func (p *peer) subscribe(filter string) *peer {
	p.must(func(port *relay.Port) error { return port.Subscribe(address(filter), nil) })
	return p
}

// publish returns once the publication has been confirmed. The peer must not get it itself.
func (p *peer) publish(topic, text string, retain relay.Retain) error {
	err := p.try(func(port *relay.Port) error {
		m := message(topic, text)
		_, err := port.PublishTopic(m, retain)
		if err == nil {
			assert.Equal(p.t, relay.Pending, port.Published(m).Status)
		}
		return err
	})
	if err == nil {
		p.expect(text + ": delivered")
	}
	return err
}

func (p *peer) join(room string) (members int, err error) {
	err = p.try(func(port *relay.Port) error { return port.Join(address(room), func(n int) { members = n }) })
	return members, err
}

func TestPublicationsHaveOneOrder(t *testing.T) {
	everywhere(t, func(r *rig) {
		const count = 100
		a, b, c := r.nodes()
		var subscribers []*peer
		for i, n := range []*node{a, b, c} {
			subscribers = append(subscribers, n.login(fmt.Sprint("subscriber", i)).subscribe("news/#"))
		}
		var publishers sync.WaitGroup
		defer publishers.Wait()
		for i, n := range []*node{a, b, c} {
			p := n.login(fmt.Sprint("publisher", i))
			publishers.Go(func() {
				for j := range count {
					p.do(func(port *relay.Port) {
						_, _ = port.PublishTopic(message("news/x", fmt.Sprintf("%d %03d", i, j)), relay.RetainNo)
					})
				}
			})
		}
		var order []string
		for range 3 * count {
			order = append(order, subscribers[0].next())
		}
		subscribers[1].expect(order...)
		subscribers[2].expect(order...)
		fromFirst := slices.DeleteFunc(order, func(text string) bool { return text[0] != '0' })
		require.Len(r, fromFirst, count)
		require.IsIncreasing(r, fromFirst)
	})
}

func TestPublicationIsConfirmedAfterItsCommit(t *testing.T) {
	inMemory(t, func(r *rig) {
		a := r.node()
		alice := a.login("alice")
		a.memory().Pause()
		time.AfterFunc(time.Second, a.memory().Resume)
		start := time.Now()
		require.NoError(r, alice.publish("topic", "text", relay.RetainNo))
		require.Equal(r, time.Second, time.Since(start))
	})
}

func TestRetainedValues(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.limits.RetainedValues = 12 // three for each publisher
		a, b := r.node(), r.node()
		alice, bob := a.login("alice"), b.login("bob")
		for _, topic := range []string{"t/1", "t/2", "t/3"} {
			require.NoError(r, alice.publish(topic, "old "+topic, relay.RetainValue))
		}
		require.Equal(r, relay.CodeRetainedFull, codeOf(alice.publish("t/4", "excess", relay.RetainValue)))
		require.NoError(r, bob.publish("t/2", "new t/2", relay.RetainValue))
		require.NoError(r, bob.publish("t/4", "new t/4", relay.RetainValue))
		b.login("carol").subscribe("t/#").expect("retained old t/1", "retained new t/2", "retained old t/3", "retained new t/4")

		// A node that is away misses these changes, and one that is new has seen none.
		b.fail()
		require.NoError(r, alice.publish("t/4", "cleared", relay.RetainClear))
		require.NoError(r, a.login("dave").publish("t/5", "last", relay.RetainValue))
		alice.do(func(p *relay.Port) { assert.Equal(r, 2, p.EraseRetained()) })
		b.recover()
		for i, n := range []*node{a, b, r.node()} {
			n.login(fmt.Sprint(i)).subscribe("t/#").expect("retained new t/2", "retained last")
		}
	})
}

func TestRooms(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.dialect.limits.GroupMembers = 3
		a, b, c := r.nodes()
		alice, bob, carol, dave := a.login("alice"), b.login("bob"), a.login("carol"), c.login("dave")
		for i, p := range []*peer{alice, bob, carol} {
			members, err := p.join("room")
			require.NoError(r, err)
			require.Equal(r, i+1, members)
		}
		_, err := dave.join("room")
		require.ErrorIs(r, err, relay.ErrGroupFull)

		var reached []relay.Session
		alice.do(func(p *relay.Port) {
			n, _ := p.Publish(message("room", "1"), relay.PublishOptions{})
			assert.Equal(r, 1, n, "the number of local recipients")
			_, _ = p.Publish(message("room", "2"), relay.PublishOptions{Echo: true, Each: func(s relay.Session) { reached = append(reached, s) }})
		})
		require.Len(r, reached, 2)
		alice.expect("2")
		bob.expect("1", "2")
		carol.expect("1", "2")

		carol.do(func(p *relay.Port) { p.Leave(address("room")) })
		members, err := dave.join("room")
		require.NoError(r, err)
		require.Equal(r, 3, members)
		b.fail()
		dave.close()
		r.eventually("alice is alone", func() bool { members, _ := alice.join("room"); return members == 1 })
	})
}

func TestLastPlaceInRoomHasOneWinner(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.dialect.limits.GroupMembers = 4
		a, b, c := r.nodes()
		var joined atomic.Int32
		var joins sync.WaitGroup
		for i := range 12 {
			p := []*node{a, b, c}[i%3].login(fmt.Sprint(i))
			joins.Go(func() {
				if _, err := p.join("room"); err == nil {
					joined.Add(1)
				}
			})
		}
		joins.Wait()
		require.EqualValues(r, 4, joined.Load())
	})
}

func (p *peer) setVisible(visible bool) *peer {
	p.do(func(port *relay.Port) { port.SetVisible(visible) })
	return p
}

func TestRoster(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, bob, carol := a.login("alice"), b.login("bob").setVisible(true), c.login("carol")
		_, err := bob.join("room")
		require.NoError(r, err)
		alice.must(func(p *relay.Port) error { return p.JoinWatching(address("room"), nil) })
		alice.expect("roster 2 +bob -")

		_, err = carol.join("room")
		require.NoError(r, err)
		alice.expect("roster 3 + -")
		carol.setVisible(true)
		alice.expect("roster 3 +carol -")
		bob.close()
		alice.expect("roster 2 + -bob")
		c.fail()
		alice.expect("roster 1 + -carol")
	})
}

func TestPresence(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, bob := a.login("alice"), b.login("bob").setVisible(true)
		for name, want := range map[string]bool{"bob": true, "carol": false} {
			alice.must(func(p *relay.Port) error {
				return p.Watch(address(name), func(online bool) { assert.Equal(r, want, online, name) })
			})
		}
		c.login("carol").setVisible(true)
		alice.expect("carol online")
		bob.setVisible(false)
		alice.expect("bob offline")
		bob.setVisible(true)
		alice.expect("bob online")
		bob.close()
		alice.expect("bob offline")
		c.fail()
		alice.expect("carol offline")
	})
}

func (p *peer) match(game string) error {
	return p.try(func(port *relay.Port) error { return port.Match(address(game)) })
}

func TestMatchmaking(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.dialect.limits.Matches = 1
		a, b, c := r.nodes()
		alice, bob := a.login("alice"), b.login("bob")
		for _, p := range []*peer{alice, alice, c.loginWith("alice", relay.Claim{Secondary: true})} {
			require.NoError(r, p.match("chess"))
			p.expect("waiting for chess")
		}
		require.Equal(r, relay.CodeQuota, codeOf(alice.match("go")))
		require.NoError(r, bob.match("chess"))
		bob.expect("chess with alice")
		alice.expect("chess with bob")

		// Those that have cancelled, closed or lost their node are not matched.
		c.fail()
		require.NoError(r, alice.match("chess"))
		alice.expect("waiting for chess")
		alice.do(func(p *relay.Port) { p.CancelMatch(address("chess")) })
		require.NoError(r, bob.match("chess"))
		bob.expect("waiting for chess")
		b.Kick(relay.Match{Address: address("bob")}, nil)
		require.NoError(r, alice.match("chess"))
		alice.expect("waiting for chess")
	})
}

func TestEveryPlayerGetsOneOpponent(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		players := make(map[string]*peer)
		for i := range 12 {
			players[fmt.Sprint(i)] = []*node{a, b, c}[i%3].login(fmt.Sprint(i))
		}
		var matches sync.WaitGroup
		for _, p := range players {
			matches.Go(func() { assert.NoError(r, p.match("chess")) })
		}
		matches.Wait()
		opponents := make(map[string]string)
		for name, p := range players {
			text := p.next()
			if text == "waiting for chess" {
				text = p.next()
			}
			opponents[name] = strings.TrimPrefix(text, "chess with ")
		}
		for name, opponent := range opponents {
			require.Equal(r, name, opponents[opponent])
		}
	})
}

func (p *peer) move(from, to string, grace time.Duration) error {
	return p.try(func(port *relay.Port) error {
		_, err := port.Move(address(from), address(to), grace)
		return err
	})
}

func (p *peer) lead(name string) string {
	p.do(func(port *relay.Port) { name = port.Lead(address(name)).Name })
	return name
}

func TestRotation(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b := r.node(), r.node()
		alice, bob := a.login("alice"), b.login("bob")
		_, err := bob.join("old")
		require.NoError(r, err)
		require.NoError(r, alice.move("old", "middle", time.Hour))
		require.NoError(r, alice.move("middle", "new", time.Hour))
		for _, name := range []string{"old", "middle", "new"} {
			alice.do(func(p *relay.Port) { _, _ = p.Publish(message(name, name), relay.PublishOptions{}) })
			bob.expect(name)
		}
		r.eventually("bob counts under the new name", func() bool { members, _ := alice.join("new"); return members == 2 })
		require.Equal(r, "new", r.node().dial().lead("old"))

		require.NoError(r, bob.move("new", "middle", time.Hour))
		late := r.node().dial()
		require.Equal(r, []string{"middle", "middle"}, []string{late.lead("old"), late.lead("new")})
	})
}

func TestRotationHasOneWinner(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		peers := []*peer{a.dial(), b.dial(), c.dial()}
		var winners atomic.Int32
		var moves sync.WaitGroup
		for i, p := range peers {
			moves.Go(func() {
				if err := p.move("old", fmt.Sprint(i), time.Hour); err == nil {
					winners.Add(1)
				} else {
					assert.ErrorIs(r, err, relay.ErrMoveConflict)
				}
			})
		}
		moves.Wait()
		require.EqualValues(r, 1, winners.Load())
		for _, p := range peers {
			require.Equal(r, peers[0].lead("old"), p.lead("old"))
		}
	})
}

func TestRotationSeesEarlierOnes(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, late := r.node(), r.slowNode("Receive")
		require.NoError(r, a.dial().move("old", "first", time.Hour))
		p := late.dial()
		p.do((*relay.Port).Ready)
		require.ErrorIs(r, p.move("old", "second", time.Hour), relay.ErrMoveConflict)
	})
}

func TestExpiredAliasesAreDeleted(t *testing.T) {
	inMemory(t, func(r *rig) {
		a := r.node()
		alice := a.login("alice")
		require.NoError(r, alice.move("brief", "x", time.Second))
		require.NoError(r, alice.move("lasting", "y", time.Hour))
		time.Sleep(2 * time.Minute)
		require.Equal(r, "brief", r.node().dial().lead("brief"))
		require.NoError(r, alice.move("brief2", "z", time.Second))
		var keys []string
		for item, err := range a.State.Range(r.Context(), "group-aliases-v1", "") {
			require.NoError(r, err)
			keys = append(keys, item.Key[1:])
		}
		require.Equal(r, []string{"brief2", "lasting"}, keys)
	})
}
