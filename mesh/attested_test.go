package mesh

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
)

// numbered returns a key that is nobody's.
func numbered(i int) (k crypto.PublicKey) {
	binary.BigEndian.PutUint32(k[:], uint32(i+1))
	return k
}

// Of a client that has attached here nobody is believed after a restart that it is
// there, who has no statement of it.
func TestClaimAfterRestart(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		settle()
		bob := testenv.NumberedIdentity(2)
		a.attach(bob).close()
		time.Sleep(2 * time.Second)
		a.stop()
		a.run("")
		settle()
		r, alice := a.rogue(testenv.NumberedIdentity(152)), a.login(testenv.NumberedIdentity(1))
		synctest.Wait() // until there is the link
		alice.text(bob, "one")
		r.gets(frame.TypeWhere)
		r.say(frame.TypeAt, (&linkframe.At{Client: bob.Public()}).Append(nil))
		r.queryResponse(r.asked(), true, r.id.Public())
		r.silent(frame.TypeData, 10*time.Second)
		assert.Equal(t, []string{"one"}, a.login(bob).hears(time.Second))
	})
}

// One relay cannot fill what there is for all: others still tell where clients are, and
// that they hold mail.
func TestOwnedShare(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "c")
		c := w.start("c", "")
		settle()
		const room = 40
		a.mesh.exec.Lock()
		a.parts().locate.Registry.Capacity = room
		a.mesh.exec.Unlock()
		r := a.rogue(testenv.NumberedIdentity(152))
		for i := range room {
			r.here(testenv.NumberedIdentity(byte(10 + i)))
			key := numbered(i)
			r.say(frame.TypeMail, key[:])
		}
		bob := c.attach(testenv.NumberedIdentity(2)).id.Public()
		time.Sleep(2 * time.Second)
		a.mesh.exec.Lock()
		assert.Equal(t, room/(locate.ShareDivisor+1), a.parts().locate.Registry.Records()-1, "all but bob's are the rogue's")
		assert.Equal(t, room/(locate.ShareDivisor+1)+1, a.parts().locate.Registry.Len(), "nothing is kept of what is refused")
		p := a.parts().locate.Registry.Latest(bob, a.id.Public(), time.Now())
		if assert.NotNil(t, p) {
			assert.Equal(t, c.id.Public(), p.Relay)
		}
		a.mesh.exec.Unlock()
	})
}
