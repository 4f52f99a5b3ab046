package webpush

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
)

func (p *person) silenceOthers() int {
	n, err := push.SilenceOthers(p.w.Context(), p.Client)
	require.NoError(p.w, err)
	return n
}

func TestSilencedDevicesGetNoPushesUntilTheyLogIn(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		released := phone.releasedDevice().subscribe().logOut()
		laptop := phone.device().subscribe()
		require.Zero(w, ann.silenceOthers())
		require.Equal(w, 2, laptop.silenceOthers())
		ann.send(laptop.logOut().logIn().logOut(), "only the laptop")
		require.Equal(w, []int{0, 0, 1}, counts(phone, released, laptop))

		phone.logIn().logOut()
		released.logIn().subscribe().logOut()
		require.Equal(w, []int{0, 0}, counts(phone, released), "nothing has waited")
		ann.send(phone, "all")
		require.Equal(w, []int{1, 1, 1}, counts(phone, released, laptop))
	})
}

func TestSilenceDropsWaitingPushesAndOutlastsARestart(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		for range 7 {
			ann.send(phone, "burst")
			time.Sleep(time.Second)
		}
		require.Len(w, phone.requests(0), 5)
		laptop := phone.device()
		require.Equal(w, 1, laptop.silenceOthers())
		laptop.logOut()
		require.Equal(w, []int{0}, counts(phone))

		ann.logOut()
		w.restart()
		w.person(0).send(phone, "after the restart")
		require.Equal(w, []int{0}, counts(phone))
	})
}

func TestABackgroundSessionDoesNotEndTheSilence(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, phone := w.person(0), w.sharedPerson().subscribe().logOut()
		laptop := phone.device()
		require.Equal(w, 1, laptop.silenceOthers())
		laptop.logOut()

		phone.config.Secondary = true
		require.ErrorIs(w, phone.logIn().trySubscribe(push.Subscription{}), client.ErrDenied)
		phone.endpoint += "/renewed"
		require.ErrorIs(w, phone.trySubscribe(push.Subscription{}), client.ErrDenied)
		ann.send(phone.logOut(), "secret")
		require.Equal(w, []int{0}, counts(phone))
	})
}
