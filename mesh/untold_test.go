package mesh

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// ownedBy returns a client whose owners, as n sees it, are as wished.
func (n *node) ownedBy(as func(owners []crypto.PublicKey) bool) *crypto.Identity {
	n.mesh.exec.Lock()
	defer n.mesh.exec.Unlock()
	for i := byte(1); ; i++ {
		if id := testenv.NumberedIdentity(i); as(n.ownersOf(id.Public())) {
			return id
		}
	}
}

// A relay that holds mail cannot be reached when it is told of, or may not be dialled
// yet: it is asked when it can.
func TestFetchAgain(t *testing.T) {
	for _, wait := range []time.Duration{0, 10 * time.Second} {
		bubble(t, func(t *testing.T, w *world) {
			a, c := w.start("a", ""), w.start("c", "")
			synctest.Wait()
			alice, bob := a.attach(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
			alice.text(bob, "one")
			assert.Equal(t, []string{"one:2"}, alice.hears(time.Minute))
			crowd := c.crowd()
			c.knows(a)
			w.part("a")
			at := c.attach(bob)
			key := bob.Public()
			c.mesh.exec.Lock()
			c.parts().net.Dialer.HoldOff(a.id.Public(), time.Now().Add(wait))
			owner := crowd[slices.IndexFunc(crowd, func(r *rogue) bool { return c.parts().locate.Presence.Told(key, r.id.Public()) })]
			c.mesh.exec.Unlock()
			owner.write(&frame.Brep{Type: frame.TypeMail, Sender: a.id.Public(), Payload: key[:]})
			assert.Empty(t, at.hears(time.Second))
			w.part("")
			assert.Equal(t, []string{"one"}, at.hears(time.Minute))
			assert.Contains(t, alice.hears(time.Second), "one:3")
		})
	}
}

// An owner that hears of mail tells the client's relay, also if there is no link.
func TestMailPassedOn(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		o, c := w.start("o", ""), w.start("c", "o")
		settle()
		bob := c.attach(testenv.NumberedIdentity(2))
		settle()
		holder := testenv.NumberedIdentity(152)
		toOwner, toPlace := o.rogue(holder), c.rogue(holder)
		synctest.Wait()
		o.mesh.exec.Lock()
		o.parts().net.Link(c.id.Public()).End(relay.CodeNone, "")
		o.mesh.exec.Unlock()
		synctest.Wait()
		assert.NotContains(t, o.linkedWith(), "c")
		key := bob.id.Public()
		toOwner.say(frame.TypeMail, key[:])
		f, err := linkframe.DecodeFetch(toPlace.gets(frame.TypeFetch).Payload)
		assert.NoError(t, err)
		a, err := locate.Verify(&f.Attachment, time.Now())
		require.NoError(t, err)
		assert.Equal(t, key, a.Client)
	})
}

// crowd gives a relay all the links that it keeps, so that it dials on demand only.
func (n *node) crowd() (others []*rogue) {
	for i := range peering.TargetLinks {
		others = append(others, n.rogue(testenv.NumberedIdentity(byte(200+i))))
	}
	synctest.Wait()
	return others
}

// knows has a relay know of another one.
func (n *node) knows(other *node) {
	n.mesh.exec.Lock()
	defer n.mesh.exec.Unlock()
	n.parts().net.Learn(other.id.Public(), addressFor(other.name), peering.Suggested, n.id.Public(), time.Now())
}

func (n *node) owns(id *crypto.Identity) bool {
	n.mesh.exec.Lock()
	defer n.mesh.exec.Unlock()
	return len(n.parts().locate.Registry.Attachments(id.Public(), time.Now())) > 0
}

// An owner that cannot be asked now is told later.
func TestToldLater(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, o := w.start("a", ""), w.start("o", "")
		synctest.Wait()
		a.crowd()
		a.knows(o)
		bob := a.login(a.ownedBy(func(owners []crypto.PublicKey) bool { return slices.Contains(owners, o.id.Public()) }))
		a.mesh.exec.Lock()
		a.parts().net.Dialer.HoldOff(o.id.Public(), time.Now().Add(20*time.Second))
		a.mesh.exec.Unlock()
		bob.say(crypto.Attach(bob.id, a.id.Public(), time.Now().Add(time.Hour)))
		assert.Contains(t, bob.response(), `"ok":true`)
		time.Sleep(15 * time.Second)
		assert.False(t, o.owns(bob.id))
		time.Sleep(75 * time.Second)
		assert.True(t, o.owns(bob.id))
	})
}

// A relay that was not there is an owner again soon after it came back, also for one
// that has all the links it wants, and keeps no more than it wants.
func TestFailuresLapse(t *testing.T) {
	for name, c := range map[string]struct {
		trust      peering.Trust
		away, soon time.Duration
	}{
		"one attempt":   {peering.Suggested, 20 * time.Second, peering.MaxBackoff},
		"many attempts": {peering.Verified, 10 * time.Minute, peering.FailureMemory + time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, o := w.start("a", ""), w.start("o", "")
				synctest.Wait()
				a.crowd()
				w.part("a")
				a.mesh.exec.Lock()
				a.parts().net.Learn(o.id.Public(), addressFor("o"), c.trust, a.id.Public(), time.Now())
				assert.True(t, a.ping(o.id.Public()))
				a.mesh.exec.Unlock()
				fails := func() bool {
					a.mesh.exec.Lock()
					defer a.mesh.exec.Unlock()
					return a.parts().net.Members.Failing(o.id.Public())
				}
				time.Sleep(c.away)
				assert.True(t, fails())
				w.part("")
				for end := time.Now().Add(c.soon); fails() && time.Now().Before(end); {
					time.Sleep(time.Second)
				}
				assert.False(t, fails())
				a.ownedBy(func(owners []crypto.PublicKey) bool { return slices.Contains(owners, o.id.Public()) })
				a.mesh.exec.Lock()
				defer a.mesh.exec.Unlock()
				if l := a.parts().net.Link(o.id.Public()); l != nil && l.Dialled {
					assert.True(t, l.OnDemand)
				}
			})
		})
	}
}
