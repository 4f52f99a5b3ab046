package relay

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/transport"
)

// A wakeRig is a relay that records whom it wakes.
type wakeRig struct {
	*bench
	mu     sync.Mutex
	woken  []string
	result func(context.Context) error
}

func waking(t *testing.T, d words, scenario func(*wakeRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &wakeRig{result: func(context.Context) error { return nil }}
		r.bench = newBench(t, &Server{Inbox: memory(), Wake: func(ctx context.Context, a Address) error {
			r.mu.Lock()
			r.woken = append(r.woken, a.Name)
			r.mu.Unlock()
			return r.result(ctx)
		}}, d)
		scenario(r)
	})
}

func (r *wakeRig) send(to string) {
	r.t.Helper()
	o, err := r.Deliver(r.t.Context(), r.d, &Message{To: Address{Realm: 1, Name: to}, Data: []byte("mail")})
	require.NoError(r.t, err)
	require.NotEqual(r.t, Refused, o.Status)
}

// expectWoken checks the calls up to a second from now.
func (r *wakeRig) expectWoken(names ...string) {
	r.t.Helper()
	time.Sleep(time.Second)
	r.mu.Lock()
	defer r.mu.Unlock()
	require.ElementsMatch(r.t, names, r.woken)
	r.woken = nil
}

func (p peer) hangUp() {
	_ = p.Close(transport.CloseNormal, "")
	synctest.Wait()
}

func TestWakeOncePerAbsence(t *testing.T) {
	waking(t, words{}, func(r *wakeRig) {
		r.send("bob")
		r.send("bob")
		r.send("cat")
		r.expectWoken("bob", "cat")
		time.Sleep(time.Hour)
		r.send("bob")
		r.expectWoken()

		bob := r.as("bob")
		r.send("bob")
		bob.expect("mail", "mail", "mail", "mail")
		bob.hangUp()
		r.expectWoken()
		r.send("bob")
		r.send("cat")
		r.expectWoken("bob")

		r.send("dan")
		r.as("dan") // just in time
		r.expectWoken()
		assert.Equal(t, WakeStats{Reported: 3}, r.WakeStats())
	})
}

// A phone that goes to sleep leaves its connection open, and takes mail that it never acknowledges.
func TestWakeAfterDeadConnection(t *testing.T) {
	waking(t, words{acks: true}, func(r *wakeRig) {
		ann, bob := r.as("ann"), r.as("bob")
		ann.say("send bob hello")
		r.expectWoken()
		bob.hangUp()
		r.expectWoken("bob")

		bob = r.as("bob")
		bob.expect("ann hello")
		bob.hangUp()
		r.expectWoken() // or a client that leaves mail would be woken for ever

		ann.say("send cat hello")
		time.Sleep(100 * time.Millisecond)
		cat := r.as("cat") // before the check
		r.expectWoken()
		cat.hangUp()
		r.expectWoken("cat")

		bob = r.dial(0)
		bob.say("form 9")
		bob.say("claim bob")
		bob.expect("welcome", "ann hello")
		ann.say("send bob !") // stored at once, because it does not fit that form
		r.expectWoken()
		bob.hangUp()
		r.expectWoken("bob")
	})
}

func TestWakeAfterDeadMailboxStream(t *testing.T) {
	waking(t, words{}, func(r *wakeRig) {
		ctx, bob := r.t.Context(), Address{Realm: RealmMailbox, Name: "bob"}
		_, endStream := r.Watch(bob)
		_, err := r.Deliver(ctx, r.d, &Message{To: bob, Data: []byte("mail")})
		require.NoError(r.t, err)
		for e := range r.Inbox.Entries(ctx, bob, 0) {
			_, err = r.Inbox.Lease(ctx, bob, time.Now().Add(time.Minute), e.Seq)
			require.NoError(r.t, err)
			r.expectWoken()
		}
		endStream()
		r.expectWoken()
		time.Sleep(2 * time.Minute) // the lease ends
		r.expectWoken("bob")
	})
}

func TestWakeFails(t *testing.T) {
	waking(t, words{}, func(r *wakeRig) {
		r.result = func(context.Context) error { return errors.New("the push service is down") }
		r.send("bob")
		r.expectWoken("bob")
		r.send("bob")
		r.expectWoken()

		time.Sleep(time.Minute)
		r.result = func(context.Context) error { panic("a bug") }
		r.send("bob")
		r.expectWoken("bob")
		assert.Equal(t, WakeStats{Failed: 2}, r.WakeStats())
		r.as("bob").expect("mail", "mail", "mail")
	})
}

func TestDeliveryDoesNotWaitForWake(t *testing.T) {
	waking(t, words{}, func(r *wakeRig) {
		r.result = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		for i := range 100 {
			r.send(strconv.Itoa(i))
		}
		time.Sleep(time.Second)
		start := time.Now()
		r.send("99")
		r.as("99").expect("mail", "mail")
		require.NoError(t, r.Close())
		assert.Zero(t, time.Since(start))
		assert.Equal(t, WakeStats{Failed: 32, Dropped: 68}, r.WakeStats())
	})
}

func TestShutdownReportsWaitingMail(t *testing.T) {
	waking(t, words{}, func(r *wakeRig) {
		r.send("bob")
		require.NoError(t, r.Shutdown(r.t.Context()))
		assert.Equal(t, []string{"bob"}, r.woken)
	})
}
