package mesh

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

func notDurable(c *Config) { c.Durable = false }

func TestLegacyClientFailsOver(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b, c := w.start("a", "bc"), w.start("b", "c"), w.start("c", "")
		settle()
		alice, bob := a.legacy(testenv.NumberedIdentity(1)), b.legacy(testenv.NumberedIdentity(2))
		alice.text(bob.id, "one")
		require.Equal(t, []string{"one"}, bob.hears(time.Second))
		b.kill()
		bob = c.legacy(bob.id)
		alice.text(bob.id, "two")
		assert.Equal(t, []string{"two"}, bob.hears(time.Second))
		w.balanced()
	})
}

// The old relay dies without closing its connections, so messages are still sent to it.
func TestLegacyClientLeavesFrozenRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, c := w.start("a", "c"), w.start("c", "")
		settle()
		frozen, alice, id := a.rogue(testenv.NumberedIdentity(151)), a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		synctest.Wait()
		alice.text(id, "one")
		frozen.queryResponse(frozen.asked(), true, frozen.id.Public())
		f := frozen.gets(frame.TypeData)
		frozen.receipt(&f, frame.ReceiptHandedOver, 0)
		bob := c.legacy(id)
		alice.text(id, "two")
		alice.text(id, "three")
		assert.Equal(t, []string{"two", "three"}, bob.hears(2*peering.ReceiptTimeout))
		w.balanced()
	})
}

func TestLegacyClientReturns(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		alice, id := a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		for round := range 25 { // often enough to get b banned, if leaving counted against it
			bob, text := b.legacy(id), strconv.Itoa(round)
			alice.text(id, text)
			require.Contains(t, bob.hears(time.Second), text)
			bob.close()
			for i := range round + 1 {
				alice.text(id, "away")
				time.Sleep(time.Duration(i%5) * 70 * time.Millisecond)
			}
		}
	})
}

func TestLegacyClientBehindLinkThatFlaps(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		alice, bob := a.legacy(testenv.NumberedIdentity(1)), b.legacy(testenv.NumberedIdentity(2))
		alice.text(bob.id, "one")
		require.Len(t, bob.hears(time.Second), 1)
		w.part("a")
		synctest.Wait()
		alice.text(bob.id, "two")
		synctest.Wait()
		w.part("")
		assert.Equal(t, []string{"two"}, bob.hears(time.Minute))
	})
}

func TestBurstDuringSlowLookup(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		a.rogue(testenv.NumberedIdentity(151)) // an owner that does not answer
		alice, bob := a.legacy(testenv.NumberedIdentity(1)), b.legacy(testenv.NumberedIdentity(2))
		for range 3 {
			alice.text(bob.id, strings.Repeat("x", handoff.MaxMovableBytes))
		}
		assert.Equal(t, 3, len(bob.hears(time.Minute)))
	})
}

func TestSealedToRelayWithoutDisk(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "", notDurable)
		settle()
		alice, id := a.login(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		alice.sealed(id, "offline")
		require.Equal(t, []string{"offline:2"}, alice.hears(0))
		b.login(id)
		alice.sealed(id, "logged in")
		time.Sleep(time.Second)
		bob := b.attach(id)
		assert.Equal(t, textID("offline"), bob.next().ID)
		assert.Equal(t, textID("logged in"), bob.next().ID)
	})
}

// Each of two linked relays has neighbours that the other does not admit, so they choose different
// owners for some clients.
func TestRelaysWithoutCommonOwners(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "bcdefg", closed(t, "")), w.start("b", "ahijkl", closed(t, ""))
		for hub, names := range map[string]string{"a": "cdefg", "b": "hijkl"} {
			for _, name := range names {
				w.start(string(name), hub, closed(t, ""))
			}
		}
		settle()
		alice := a.user(testenv.NumberedIdentity(1))
		asksHub := func(n *node, id *crypto.Identity) bool {
			n.mesh.exec.Lock()
			defer n.mesh.exec.Unlock()
			owners := n.ownersOf(id.Public())
			return slices.Contains(owners, a.id.Public()) || slices.Contains(owners, b.id.Public())
		}
		id := testenv.NumberedIdentity(2)
		for seed := byte(3); asksHub(a, id) || asksHub(b, id); seed++ {
			id = testenv.NumberedIdentity(seed)
		}
		send := func(text string) {
			_, err := alice.Send(t.Context(), id.Public(), relayclient.Text(text))
			require.NoError(t, err)
		}
		send("offline")
		synctest.Wait()
		bob := b.user(id)
		send("online")
		require.Equal(t, "offline", letter(t, bob))
		require.Equal(t, "online", letter(t, bob))
		time.Sleep(locate.MissingTTL + locate.FoundTTL + time.Second) // the mail may have moved before the next lookup
		found := a.mesh.Stats().Found
		send("later")
		require.Equal(t, "later", letter(t, bob))
		assert.Greater(t, a.mesh.Stats().Found, found, "b shows the attachment when it is queried")
	})
}

// Both relays look for absent clients as fast as they may. Neither takes that for a flood.
func TestLookupsInBothDirections(t *testing.T) {
	testenv.Long(t)
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		for _, n := range []*node{a, b} { // as after some minutes of this
			n.mesh.exec.Lock()
			for _, l := range n.allLinks() {
				l.Control.SetBurst(2 * peering.ControlRate)
			}
			n.setLookupBudget(peering.LookupBurst / 2)
			n.mesh.exec.Unlock()
		}
		senders := []*client{a.legacy(testenv.NumberedIdentity(1)), b.legacy(testenv.NumberedIdentity(2))}
		var absent []*crypto.Identity
		for i := range byte(50) {
			absent = append(absent, testenv.NumberedIdentity(10+i))
		}
		for range 150 {
			for _, id := range absent {
				senders[0].text(id, "away")
				senders[1].text(id, "away")
			}
			time.Sleep(handoff.RetryPause)
		}
		assert.Equal(t, "b", a.linkedWith())
	})
}

// The query for one client is queued behind a large message for another.
func TestQueryOnBusyLink(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, alice, busy := a.rogue(testenv.NumberedIdentity(151)), a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		r.here(busy)
		alice.text(busy, strings.Repeat("x", 3<<20))
		large := r.gets(frame.TypeData)
		alice.text(testenv.NumberedIdentity(3), "behind")
		asked := r.asked()
		time.Sleep(3 * locate.QueryTimeout)
		r.receipt(&large, frame.ReceiptHandedOver, 0)
		time.Sleep(locate.QueryTimeout / 2) // the answer need not come with the receipt
		r.queryResponse(asked, true, r.id.Public())
		synctest.Wait()
		require.Zero(t, a.stored())
		assert.Equal(t, "behind", string(r.gets(frame.TypeData).Payload[32:]))
	})
}

func TestUnansweredQueryEndsAfterTheData(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, alice, busy := a.rogue(testenv.NumberedIdentity(151)), a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		r.here(busy)
		alice.text(busy, strings.Repeat("x", 1<<20))
		large := r.gets(frame.TypeData)
		alice.text(testenv.NumberedIdentity(3), "behind")
		r.asked()
		time.Sleep(locate.QueryTimeout / 2)
		r.receipt(&large, frame.ReceiptHandedOver, 0)
		time.Sleep(locate.QueryTimeout * 3 / 4)
		assert.Zero(t, a.stored())
		time.Sleep(locate.QueryTimeout / 2)
		assert.Equal(t, 1, a.stored())
	})
}

// A query ends with the first claim, so a slow relay may answer it during the next one.
func TestAnswerToEarlierQuery(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		slow, alice, bob := a.rogue(testenv.NumberedIdentity(151)), a.legacy(testenv.NumberedIdentity(1)), b.legacy(testenv.NumberedIdentity(2))
		synctest.Wait()
		alice.text(bob.id, "one")
		first := slow.asked()
		require.Equal(t, []string{"one"}, bob.hears(0))
		bob.close()
		alice.text(bob.id, "two")
		second := slow.asked()
		synctest.Wait()
		slow.queryResponse(first, false, crypto.PublicKey{})
		slow.queryResponse(second, true, slow.id.Public())
		assert.Equal(t, "two", string(slow.gets(frame.TypeData).Payload[32:]))
	})
}
