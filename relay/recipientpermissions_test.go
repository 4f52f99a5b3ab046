package relay

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRecipientsFollowTheCurrentPermit(t *testing.T) {
	const bobsKey = "the-32-bytes-that-are-bobs-key.."
	privateRelay(t, words{}, func(b *bench, p *permits) {
		p.byToken.Store("nobody", Permit{Recipients: new(RecipientPermissions)})
		p.byToken.Store("some", Permit{Recipients: &RecipientPermissions{Keys: [][32]byte{[32]byte([]byte(bobsKey))}}})
		ann, bob := b.as("ann nobody"), b.as(bobsKey+" good")
		ann.say("send %s 1", bobsKey)
		ann.expect("no denied")
		bob.say("send ann 2")
		ann.expect(bobsKey + " 2")

		ann.say("renew some")
		ann.say("send %s 3", bobsKey)
		bob.expect("ann 3")
		ann.say("send ann 4")
		ann.expect("no denied")

		p.byToken.Store("some", Permit{Recipients: new(RecipientPermissions)})
		assert.Zero(t, b.Reauthenticate())
		ann.say("send %s 5", bobsKey)
		ann.expect("no denied")
	})
}

func TestRecipientsKeepKeysAndNamesApart(t *testing.T) {
	listed, other := KeyAddress([32]byte{}), KeyAddress([32]byte{1})
	var peer identity
	peer.permit.Store(&Permit{Recipients: &RecipientPermissions{Keys: [][32]byte{{}}, Names: []string{other.Name}}})
	assert.True(t, peer.maySendTo(listed))
	assert.True(t, peer.maySendTo(Address{Realm: RealmJSON, Name: other.Name}))
	assert.False(t, peer.maySendTo(other))
	assert.False(t, peer.maySendTo(Address{Realm: RealmJSON, Name: listed.Name}))
	assert.False(t, peer.maySendTo(Address{Realm: RealmBrep, Name: "short"}))
	assert.Zero(t, testing.AllocsPerRun(100, func() { peer.maySendTo(listed) }))
}
