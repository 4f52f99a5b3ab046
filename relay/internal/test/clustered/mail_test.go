package clustered

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
	"github.com/stretchr/testify/require"
)

func TestDirectMessages(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, _ := r.nodes()
		alice := a.login("alice")
		require.Equal(r, relay.Pending, alice.send("bob", "early").Status)
		alice.expect("early: queued")
		require.False(r, a.Online(address("bob")))

		bob := b.loginWith("bob", relay.Claim{Acks: true})
		bob.expect("early")
		require.True(r, a.Online(address("bob")))
		alice.send("bob", "live")
		alice.expect("live: delivered", "live: stored")
		bob.expect("live")
		require.Equal(r, 2, a.stored("bob"))

		bob.do(func(p *relay.Port) {
			p.Acknowledge(address("alice"), id("early"), nil)
			p.Acknowledge(address("alice"), id("live"), []byte("proof"))
		})
		alice.expect("live: acknowledged with proof")
		r.eventually("the inbox is empty", func() bool { return a.stored("bob") == 0 })

		m := message("bob", "file")
		m.StoreFirst = true
		alice.sendMessage(m)
		alice.expect("file: queued")
		bob.expect("file")
	})
}

// Senders on all nodes write to one recipient, whose cursor must skip nothing.
func TestOrderOfEachSender(t *testing.T) {
	everywhere(t, func(r *rig) {
		const count = 300
		a, b, c := r.nodes()
		bob := b.login("bob")
		var senders sync.WaitGroup
		defer senders.Wait()
		for i, n := range []*node{a, b, c} {
			sender := n.login(fmt.Sprint(i))
			senders.Go(func() {
				for j := range count {
					sender.send("bob", fmt.Sprint(i, " ", j))
				}
			})
		}
		var next [3]int
		for range len(next) * count {
			var sender, number int
			_, err := fmt.Sscan(bob.next(), &sender, &number)
			require.NoError(r, err)
			require.Equal(r, next[sender], number)
			next[sender]++
		}
	})
}

func TestQuotas(t *testing.T) {
	everywhere(t, func(r *rig) {
		r.dialect.limits = relay.DialectLimits{InboxMessages: 1, OutboxMessages: 2}
		a, b, c := r.nodes()
		alice, carol := a.login("alice"), c.login("carol")
		first, second := alice.start(func(p *relay.Port) { p.Send(message("bob", "m")) }), carol.start(func(p *relay.Port) { p.Send(message("bob", "m")) })
		<-first
		<-second
		require.ElementsMatch(r, []string{"m: queued", "m: inbox-full"}, []string{alice.next(), carol.next()})

		b.loginWith("bob", relay.Claim{Acks: true}).expect("m")
		for _, text := range []string{"1", "2"} {
			alice.send("bob", text)
			alice.expect(text+": delivered", text+": stored")
		}
		alice.send("bob", "3")
		alice.expect("3: inbox-full")
	})
}

func TestAnyNodePurges(t *testing.T) {
	everywhere(t, func(r *rig) {
		alice := r.node().login("alice")
		r.limits.PurgeInterval = 20 * time.Millisecond
		r.node().login("carol")
		m := message("bob", "brief")
		m.TTL = time.Second
		alice.sendMessage(m)
		alice.expect("brief: queued", "brief: expired")
	})
}

func TestEphemeralMessages(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice := a.login("alice")
		require.Equal(r, relay.CodeNotHere, alice.sendEphemeral("bob", "nobody").Code)
		for _, n := range []*node{b, a, c} {
			bob := n.login("bob")
			r.eventually("bob is known to be there", func() bool { return alice.sendEphemeral("bob", "typing").Status == relay.Delivered })
			bob.expect("typing")
			require.Zero(r, a.stored("bob"))
			bob.close()
			r.eventually("bob is known to be gone", func() bool { return alice.sendEphemeral("bob", "late").Code == relay.CodeNotHere })
		}
	})
}

func TestEphemeralMessagePassesBacklog(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, _ := r.nodes()
		alice, bob := a.login("alice"), b.login("bob")
		synctest.Wait()
		sameNode := b.login("carol")
		sameNode.sendEphemeral("bob", "first")
		bob.expect("first")

		b.memory().Pause()
		alice.send("bob", "stored")
		b.Flush(address("bob")) // starts a reader, which waits for the database
		synctest.Wait()
		require.Equal(r, relay.Delivered, sameNode.sendEphemeral("bob", "typing").Status)
		bob.expect("typing")
		b.memory().Resume()
		bob.expect("stored")
	})
}

func TestEndpoints(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, e := a.login("alice"), relay.Endpoint{1}
		send := func(text string) (o relay.Outcome) {
			alice.do(func(p *relay.Port) { o = p.SendToEndpoint(e, message("bob", text)) })
			return o
		}
		bob := b.login("bob")
		require.Equal(r, relay.CodeNotHere, send("unbound").Code)
		bob.must(func(p *relay.Port) error { return p.Bind(e) })
		require.Equal(r, relay.Delivered, send("one").Status)
		bob.expect("one")

		// The last binding wins, and then returns to the one before.
		for _, n := range []*node{c, a} {
			helper := n.loginWith("bob", relay.Claim{Secondary: true})
			helper.must(func(p *relay.Port) error { return p.Bind(e) })
			catchUp(a)
			send("two")
			helper.expect("two")
			helper.do(func(p *relay.Port) { p.Unbind(e) })
			catchUp(a)
			send("three")
			bob.expect("three")
		}
	})
}

// catchUp waits until a node has handled the events that have been committed.
func catchUp(n *node) { n.Kick(relay.Match{Address: address("nobody")}, nil) }

func TestSecondarySessions(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, reply := a.login("alice"), message("bob", "reply")
		reply.SecondaryOnly = true
		require.Equal(r, relay.CodeNotHere, alice.sendMessage(reply).Code)

		helper := c.loginWith("bob", relay.Claim{Secondary: true})
		require.False(r, a.Online(address("bob")))
		alice.send("bob", "private")
		alice.send("bob", "letter")
		alice.expect("private: queued", "letter: queued")
		helper.expect("letter")

		bob := b.login("bob")
		bob.expect("private", "letter")
		require.Equal(r, relay.Delivered, alice.sendMessage(reply).Status)
		helper.expect("reply")
		alice.send("bob", "last")
		bob.expect("last")
	})
}

func TestWatchAndFlush(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		stored, cancel := c.Watch(address("bob"))
		defer cancel()
		outcome, err := a.Deliver(r.Context(), r.dialect, message("bob", "leased"))
		require.NoError(r, err)
		require.Equal(r, relay.Stored, outcome.Status)
		<-stored

		var entry *inbox.Entry
		for entry, err = range c.Inbox.Entries(r.Context(), address("bob"), 0) {
			require.NoError(r, err)
		}
		leased, err := c.Inbox.Lease(r.Context(), entry.To, time.Now().Add(time.Hour), entry.Seq)
		require.NoError(r, err)
		require.Len(r, leased, 1)
		bob := b.login("bob")
		a.login("alice").send("bob", "later")
		bob.expect("later")
		require.NoError(r, c.Inbox.Release(r.Context(), entry.To, entry.Seq))
		c.Flush(address("bob"))
		bob.expect("leased")
	})
}

func TestLeaseEndsWithItsNode(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b := r.node(), r.node()
		alice := b.login("alice")
		alice.send("bob", "leased")
		alice.expect("leased: queued")
		for entry := range a.Inbox.Entries(r.Context(), address("bob"), 0) {
			_, err := a.Inbox.Lease(r.Context(), entry.To, time.Now().Add(time.Hour), entry.Seq)
			require.NoError(r, err)
		}
		bob := b.login("bob")
		alice.send("bob", "later")
		bob.expect("later")
		synctest.Wait()
		a.fail()
		bob.expect("leased")
	})
}

// The sender's node fails between the commit and its announcement.
func TestMissedWakeUp(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, _ := r.nodes()
		bob := b.login("bob")
		a.login("alice").send("bob", "announced")
		bob.expect("announced")
		r.eventually("the inbox is empty", func() bool { return a.stored("bob") == 0 })

		done := make(chan inbox.Result, 1)
		a.Inbox.Put(r.Context(), &inbox.Entry{To: address("bob"), Data: []byte("silent"), Stored: time.Now()}, inbox.Quota{}, func(res inbox.Result) { done <- res })
		require.NoError(r, (<-done).Err)
		a.fail()
		bob.expect("silent")
	})
}

func TestLostNodeRefusesNothing(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, _ := r.nodes()
		alice, bob := a.login("alice"), a.loginWith("bob", relay.Claim{Acks: true})
		alice.send("bob", "unacknowledged")
		alice.expect("unacknowledged: delivered", "unacknowledged: stored")
		bob.expect("unacknowledged")
		var shared any
		alice.do(func(p *relay.Port) { shared = p.Shared("cache", func() any { return new(int) }) })

		a.memory().Pause()
		alice.send("bob", "pending")
		asking := bob.start(func(p *relay.Port) {
			if _, _, err := p.State().Get(r.Context(), "bucket", "key"); err != nil {
				p.Reply(transport.Text, []byte("refused"))
			}
		})
		synctest.Wait()
		a.memory().Disconnect()
		<-asking
		alice.expectClose(transport.CloseTryLater)
		bob.expectClose(transport.CloseTryLater)

		require.ErrorContains(r, a.Ready(), "not connected to its cluster")
		a.dial().expectClose(transport.CloseTryLater)
		outcome, err := a.Deliver(r.Context(), r.dialect, message("bob", "refused"))
		require.NoError(r, err)
		require.Equal(r, relay.CodeGoingAway, outcome.Code)
		b.login("bob").expect("unacknowledged")

		a.memory().Reconnect()
		a.recover()
		a.login("alice").do(func(p *relay.Port) {
			if p.Shared("cache", func() any { return new(int) }) == shared {
				r.Error("a cache has survived the membership")
			}
		})
		require.Equal(r, uint64(1), a.ClusterStats().Losses)
	})
}

// However many connections must be silenced, no session hears of the loss before it has been.
func TestNoErrorPrecedesTheSilence(t *testing.T) {
	db := clustertest.New()
	r := &rig{T: t, limits: relay.MaxLimits(), open: func() cluster.Cluster { return db.Node() }}
	a := r.node()
	for range 2000 {
		a.Dial(script{})
	}
	var peers []*peer
	for range 4 {
		p, running := a.dial(), make(chan struct{})
		peers = append(peers, p)
		p.start(func(port *relay.Port) {
			close(running)
			for a.Ready() == nil {
				runtime.Gosched()
			}
			port.Reply(transport.Text, []byte("refused"))
		})
		<-running
	}
	a.memory().Disconnect()
	for _, p := range peers {
		p.expectClose(transport.CloseTryLater)
	}
}

func TestSlowDatabasePausesSenders(t *testing.T) {
	inMemory(t, func(r *rig) {
		const count = 100
		a, b, _ := r.nodes()
		alice, publisher, bob := a.login("alice"), a.login("publisher"), b.login("bob")
		large := strings.Repeat("x", 64<<10)
		a.memory().Pause()
		sending := alice.start(func(p *relay.Port) {
			for range count {
				p.Send(&relay.Message{To: address("bob"), Data: []byte(large)})
			}
		})
		synctest.Wait()
		require.InDelta(r, 16, a.ClusterStats().PendingPuts, 1)

		published := 0
		publishing := publisher.start(func(p *relay.Port) {
			for ; published < count; published++ {
				_, _ = p.PublishTopic(message("topic", large), relay.RetainNo)
			}
		})
		synctest.Wait()
		require.InDelta(r, 32, published, 1)

		a.memory().Resume()
		for range count {
			bob.expect(large)
		}
		<-sending
		<-publishing
	})
}

func TestShutdownCommitsPendingMessages(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, _ := r.nodes()
		alice := a.login("alice")
		a.memory().Pause()
		alice.send("bob", "last words")
		time.AfterFunc(3*time.Second, a.memory().Resume)
		require.NoError(r, a.Close())
		b.login("bob").expect("last words")
		require.False(r, b.Online(address("alice")))
		require.Zero(r, a.ClusterStats().Losses)
	})
}

func TestCloseDoesNotWaitForEachSession(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b := r.slowNode("Update"), r.node()
		a.login("alice")
		start := time.Now()
		require.NoError(r, a.Close())
		require.Less(r, time.Since(start), delay)
		require.False(r, b.Online(address("alice")))
	})
}

// A send is abandoned because its connection ends while it waits. The client will send it again.
func TestNothingOvertakesAnAbandonedMessage(t *testing.T) {
	inMemory(t, func(r *rig) {
		a := r.node()
		alice := a.login("alice")
		a.memory().Pause()
		alice.send("bob", strings.Repeat("x", 1<<20))
		alice.start(func(p *relay.Port) {
			time.AfterFunc(time.Second, func() { p.End(nil) })
			p.Send(message("bob", "abandoned"))
			a.memory().Resume()
		})
		synctest.Wait()
		overtook := false
		alice.start(func(*relay.Port) { overtook = true })
		for _, err := alice.read(); err == nil; _, err = alice.read() {
		}
		require.False(r, overtook)
	})
}

type forwarder struct{ relay.Forwarder }

func (forwarder) Stop() {}

func TestMeshIsRefused(t *testing.T) {
	inMemory(t, func(r *rig) {
		s := &relay.Server{Cluster: r.open(), Mesh: forwarder{}, Logger: quiet}
		defer s.Close()
		require.ErrorContains(r, s.Ready(), "Server.Mesh cannot be used with Server.Cluster")
	})
}
