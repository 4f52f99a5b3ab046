package mesh

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// A stream of messages for an absent client causes a bounded number of queries.
func TestQueriesArePaced(t *testing.T) {
	for name, c := range map[string]struct {
		send  func(*client, *crypto.Identity, string)
		pause time.Duration
	}{"clear": {(*client).text, handoff.RetryPause}, "sealed": {(*client).sealed, locate.MissingTTL}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, _ := w.start("a", "b"), w.start("b", "")
				settle()
				alice, bob := a.login(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
				for i := range 500 {
					c.send(alice, bob, strconv.Itoa(i))
					time.Sleep(20 * time.Millisecond)
				}
				assert.Len(t, alice.hears(handoff.RetryPause), 500)
				assert.Equal(t, 500, a.stored())
				assert.InDelta(t, int(10*time.Second/c.pause), a.mesh.Stats().Queries, 2)
			})
		})
	}
}

// What waits for one client is bounded; beyond that all of it is stored, in order.
func TestAwait(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		r := a.rogue(testenv.NumberedIdentity(151)) // an owner, who says nothing
		alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		a.attach(bob).close() // so that his mail can follow him
		big := strings.Repeat("x", handoff.MaxMovableBytes*2/3)
		alice.text(bob, "1"+big)
		time.Sleep(time.Second)
		assert.Zero(t, a.stored())
		alice.text(bob, "2"+big)
		time.Sleep(time.Second)
		synctest.Wait()
		assert.Equal(t, 2, a.stored())
		alice.text(bob, "3") // the search goes on
		time.Sleep(time.Second)
		assert.Equal(t, 2, a.stored())
		r.queryResponse(bob.Public(), true, r.id.Public())
		time.Sleep(10 * time.Second)
		assert.Equal(t, 3, a.stored())
		a.mesh.exec.Lock()
		assert.Zero(t, a.parts().handoff.Router.Stats().Waiting)
		assert.Zero(t, a.parts().handoff.Router.Stats().Searching)
		a.mesh.exec.Unlock()
		var first string
		for _, text := range a.login(bob).hears(time.Second) {
			first += text[:1]
		}
		assert.Equal(t, "123", first)
		w.balanced()
	})
}

// Of several owners' answers the attachment that ends last counts, whichever comes
// first; an owner that does not answer holds nothing up for long.
func TestOwnersDiffer(t *testing.T) {
	for name, silent := range map[string]bool{"both answer": false, "one withholds": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a := w.start("a", "")
				settle()
				r, s := a.rogue(testenv.NumberedIdentity(151)), a.rogue(testenv.NumberedIdentity(152))
				bob, alice := testenv.NumberedIdentity(2), a.login(testenv.NumberedIdentity(1))
				at := func(r *rogue, ends time.Duration) {
					r.gets(frame.TypeWhere)
					p := linkframe.Place{Attachment: crypto.Attach(bob, r.id.Public(), time.Now().Add(ends))}
					r.say(frame.TypeAt, (&linkframe.At{Client: bob.Public(), Places: []linkframe.Place{p}}).Append(nil))
					synctest.Wait()
				}
				began := time.Now()
				alice.text(bob, "one")
				at(r, 10*time.Minute)
				if silent {
					assert.Equal(t, []byte("one"), r.gets(frame.TypeData).Payload[32:])
					assert.LessOrEqual(t, time.Since(began), locate.OthersTimeout+peering.Tick)
					return
				}
				at(s, time.Hour)
				assert.Equal(t, []byte("one"), s.gets(frame.TypeData).Payload[32:])
				r.silent(frame.TypeData, 4*time.Second)
			})
		})
	}
}

// An operator hears where a client is, as far as relays know, and nothing is dialled for
// that beside owners.
func TestFind(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		bob, legacy := b.attach(testenv.NumberedIdentity(2)), b.login(testenv.NumberedIdentity(3))
		a.mesh.exec.Lock()
		a.parts().locate.Cache.Remove(bob.id.Public())
		a.mesh.exec.Unlock()
		find := func(id *crypto.Identity) string {
			told := make(chan string, 2)
			a.mesh.Find(id.Public(), func(at *crypto.PublicKey) {
				if at == nil {
					told <- "nowhere"
				} else {
					told <- at.String()
				}
			})
			return <-told
		}
		for range 2 { // looked for, and remembered
			assert.Equal(t, b.id.Public().String(), find(bob.id))
			assert.Equal(t, b.id.Public().String(), find(legacy.id))
			assert.Equal(t, "nowhere", find(testenv.NumberedIdentity(4)))
		}
		assert.Equal(t, a.id.Public().String(), find(a.login(testenv.NumberedIdentity(60)).id), "it is here")
		assert.Zero(t, a.parts().handoff.Router.Stats().Searching)

		// It comes here while it is looked for.
		a.rogue(testenv.NumberedIdentity(152)) // asked, and silent
		synctest.Wait()
		answer := make(chan string, 2)
		go func() { answer <- find(testenv.NumberedIdentity(5)) }()
		synctest.Wait()
		a.attach(testenv.NumberedIdentity(5))
		assert.Equal(t, a.id.Public().String(), <-answer)
		// A message that waits with the question goes on.
		go func() { answer <- find(testenv.NumberedIdentity(6)) }()
		synctest.Wait()
		a.attach(testenv.NumberedIdentity(1)).text(testenv.NumberedIdentity(6), "one")
		carol := b.attach(testenv.NumberedIdentity(6))
		assert.Equal(t, b.id.Public().String(), <-answer)
		assert.Equal(t, []string{"one"}, carol.hears(10*time.Second))
		w.balanced()
	})
}
