package webpush

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// sharedPerson returns the first device of a person who has several.
func (w *world) sharedPerson() *person {
	p := w.person(0).logOut()
	p.config.SharedIdentity, p.config.Store = true, inbox.NewMemoryState(nil)
	return p.logIn()
}

// device logs in with the same identity, and with its own storage and endpoint.
func (p *person) device() *person {
	d := p.w.offlinePerson(p.config.Identity, p.host)
	d.endpoint += "/" + strconv.Itoa(p.w.people)
	d.config.SharedIdentity = true
	return d.logIn()
}

// releasedDevice is like device, but makes the requests of release b8e068f6.
func (p *person) releasedDevice() *person {
	d := p.w.offlinePerson(p.config.Identity, p.host)
	d.endpoint += "/released"
	d.config.Store = nil
	return d.logIn()
}

func (p *person) mute(keys ...crypto.PublicKey) *person {
	require.NoError(p.w, p.trySubscribe(push.Subscription{Muted: keys}))
	return p
}

// counts returns how many pushes each device has got, after waiting a minute.
func counts(devices ...*person) (all []int) {
	time.Sleep(time.Minute)
	for _, d := range devices {
		all = append(all, len(d.requests(0)))
	}
	return all
}

func TestEachDeviceHasItsOwnSubscription(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		laptop, tablet := phone.device().subscribe().logOut(), phone.device().subscribe().logOut()
		released := phone.releasedDevice().subscribe().logOut()
		ann.send(phone, "all")
		for _, d := range []*person{phone, laptop, tablet, released} {
			require.Equal(w, []shown{{"all", 1}}, d.pushes(0))
		}

		require.NoError(w, push.Unsubscribe(w.Context(), tablet.logIn().Client))
		stranger := phone.device()
		require.NoError(w, push.Unsubscribe(w.Context(), stranger.Client), "it has never subscribed")
		stranger.logOut()
		ann.send(tablet.logOut(), "not the tablet")
		require.Equal(w, []int{1, 1, 0, 1}, counts(phone, laptop, tablet, released))

		require.NoError(w, push.Unsubscribe(w.Context(), released.logIn().Client))
		ann.send(released.logOut(), "nor the released one")
		require.Equal(w, []int{1, 1, 0}, counts(phone, laptop, released))

		require.NoError(w, released.logIn().subscribe().Erase(w.Context()))
		laptop.logIn().logOut() // for its card
		ann.send(released.logOut(), "erased")
		require.Equal(w, []int{0, 0, 0}, counts(phone, laptop, released))
	})
}

func TestNinthDeviceReplacesTheOneRenewedLongestAgo(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, devices := w.person(0), []*person{w.sharedPerson().subscribe().logOut()}
		for i := range 8 {
			if i == 3 {
				devices[0].logIn().subscribe().logOut()
			}
			devices = append(devices, devices[0].device().subscribe().logOut())
		}
		ann.send(devices[0], "eight")
		require.Equal(w, []int{1, 0, 1, 1, 1, 1, 1, 1, 1}, counts(devices...))

		devices[5].answerWith(status(http.StatusGone))
		ann.send(devices[0], "one is gone")
		counts(devices...)
		devices[1].logIn().subscribe().logOut()
		require.Len(w, devices[1].requests(time.Minute), 1, "it takes over what has waited")
		ann.logOut()
		w.restart()
		w.person(0).send(devices[0], "a dead endpoint makes room first")
		require.Equal(w, []int{1, 1, 1, 1, 1, 0, 1, 1, 1}, counts(devices...))
	})
}

func TestAnEndpointGetsEachPushOnce(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, laptop := w.person(0), w.sharedPerson().subscribe().logOut()
		released := laptop.releasedDevice().subscribe().logOut()
		for _, step := range []string{"upgraded", "storage lost"} {
			again := laptop.device()
			again.endpoint = released.endpoint
			ann.send(again.subscribe().logOut(), step)
			require.Equal(w, []int{1, 1}, counts(again, laptop), step)
		}
		ann.send(released.logIn().subscribe().logOut(), "downgraded")
		require.Equal(w, []int{1, 1}, counts(released, laptop))
	})
}

func TestNewDeviceIDsGainNoPushes(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		for range 5 {
			ann.send(phone, "burst")
		}
		again := phone.device()
		again.endpoint = phone.endpoint
		ann.send(again.subscribe().logOut(), "waits")
		require.Len(w, phone.requests(0), 5)
		require.Len(w, phone.requests(15*time.Second), 1)
	})
}

func TestFailingEndpointsAffectNoOtherDevice(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		dead, throttled := phone.device().subscribe().logOut(), phone.device().subscribe().logOut()
		dead.answerWith(status(http.StatusGone))
		throttled.answerWith(status(http.StatusTooManyRequests))
		for range 3 {
			ann.send(phone, "letter")
		}
		require.Len(w, phone.requests(0), 3)
		require.Len(w, dead.requests(0), 1)
		require.Len(w, throttled.requests(0), 1)
		requireRefusal(w, frame.CodeExpired, dead.logIn().trySubscribe(push.Subscription{}))
	})
}

func TestDevicesShareTheirLists(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, cat, laptop := w.person(0), w.person(0), w.sharedPerson()
		released := laptop.releasedDevice().subscribe().logOut()
		phone := laptop.device().subscribe().logOut()
		g := ann.group(laptop)
		counts(phone, released)
		ann.post("in a group whose keys the phone lacks")
		require.Equal(w, []shown{{"", 1}}, phone.pushes(0))
		require.Equal(w, []int{0, 0}, counts(laptop, released))

		counts(phone.logIn().subscribe()) // it gets the group's keys
		phone.logOut()
		ann.post("its login has wiped nothing")
		require.Equal(w, []shown{{"its login has wiped nothing", 1}}, phone.pushes(0))

		phone.logIn().openChat()
		phone.subscribe(phone.chat)
		laptop.mute(cat.key) // and drops the chat
		tablet := laptop.device()
		tablet.subscribe(phone.chat).logOut()
		phone.subscribe(phone.chat).logOut()
		laptop.logOut()
		ann.post("nobody has brought it back")
		cat.send(phone, "muted for all that share the lists")
		require.Equal(w, []int{0, 0, 0, 1}, counts(phone, laptop, tablet, released))

		laptop.logIn().openChat()
		require.NoError(w, push.Subscribe(w.Context(), laptop.Client, push.Subscription{
			Endpoint: laptop.endpoint, Logs: []*history.Log{laptop.chat},
		}))
		require.NoError(w, push.Unsubscribe(w.Context(), laptop.Client))
		laptop.logOut()
		ann.post("listed again")
		cat.send(phone, "no longer muted")
		require.Equal(w, []int{2, 0, 2, 1}, counts(phone, laptop, tablet, released))

		require.NoError(w, g.Remove(w.Context(), phone.key))
		ann.post("removed")
		_, err := w.nodes[0].Ban(w.Context(), relay.Ban{Address: relay.KeyAddress(phone.key)})
		require.NoError(w, err)
		time.Sleep(time.Second)
		_, _ = ann.Send(w.Context(), phone.key, client.Text("banned")) // it may be refused
		require.Equal(w, []int{0, 0, 0}, counts(phone, tablet, released))
	})
}

func TestDeviceHoldsBackOnlyItsOwnPushes(t *testing.T) {
	testenv.Medium(t)
	inBothWorlds(t, func(w *world) {
		ann, laptop := w.person(0), w.sharedPerson()
		ann.group(laptop)
		phone, tablet := laptop.device().subscribe(), laptop.device().subscribe()
		released := laptop.releasedDevice().subscribe(laptop.chat).logOut()
		all := []*person{laptop, phone, tablet, released}
		ann.post("three are connected, in either role")
		require.Equal(w, []int{0, 0, 0, 1}, counts(all...))

		phone.logOut()
		tablet.logOut().logIn() // without subscribing again
		ann.post("the phone is closed")
		require.Equal(w, []int{0, 1, 0, 1}, counts(all...))

		laptop.logOut()
		tablet.logOut()
		laptop.config.GroupsOnly = true
		tablet.config.SharedIdentity, tablet.config.Secondary = false, true
		laptop.logIn().subscribe(laptop.chat)
		tablet.logIn()
		ann.post("neither session reads letters")
		ann.send(laptop, "so this waits for nobody")
		for _, d := range all {
			require.Len(w, d.requests(0), 2)
		}
	})
}

func TestLetterThatIsReadWakesNoOtherDevice(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprint("laptop at node ", node), func(t *testing.T) {
			inBothWorlds(t, func(w *world) {
				ann, laptop := w.person(0), w.sharedPerson().subscribe().logOut()
				phone := laptop.device().subscribe().logOut()
				laptop.node = node % len(w.nodes)
				laptop.logIn()
				ann.send(laptop, "read", client.Until(client.Stored))
				for _, err := range laptop.Messages(w.Context()) {
					require.NoError(w, err)
					break
				}
				require.Equal(w, []int{0, 0}, counts(laptop, phone))

				ann.send(laptop, "unread")
				require.Equal(w, []shown{{"unread", 1}}, phone.pushes(15*time.Second))
				require.Equal(w, []int{0, 0}, counts(laptop, phone))
			})
		})
	}
}

func TestShutdownSendsHeldLetters(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, laptop := w.person(0), w.sharedPerson()
		phone := laptop.device().subscribe().logOut()
		ann.send(laptop, "unread", client.Until(client.Stored))
		require.Empty(w, phone.requests(0))
		require.NoError(w, w.nodes[0].Shutdown(w.Context()))
		require.Equal(w, []shown{{"unread", 1}}, phone.pushes(0))
	})
}

func TestDevicesCountAgainstTheirSource(t *testing.T) {
	inWorld(t, false, func(s *relay.Server) { s.Limits.PushBytes = 30_000 }, func(w *world) {
		phone := w.person(1).subscribe().logOut()
		phone.device().subscribe().logOut()
		phone.device().subscribe().logOut()
		requireRefusal(w, frame.CodeQuota, phone.device().trySubscribe(push.Subscription{}))
		w.person(2).subscribe()
	})
}

func TestSharedListsAreBounded(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		keys := make([]crypto.PublicKey, 257)
		for i := range keys {
			keys[i][0], keys[i][1] = byte(i), byte(i>>8)
		}
		phone := w.sharedPerson().mute(keys[:256]...)
		laptop := phone.device().subscribe()
		requireRefusal(w, frame.CodeQuota, laptop.trySubscribe(push.Subscription{Muted: keys[256:]}))
		require.NoError(w, push.Unsubscribe(w.Context(), phone.Client))
		laptop.mute(keys[256])
	})
}
