package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
	"github.com/sotto-relay/sotto/transport"
)

// A stallingLine is a line whose client can be kept from reading.
type stallingLine struct {
	line
	gateMu sync.Mutex
	gate   chan struct{} // closed unless reading is stalled
}

func (l *stallingLine) stall() {
	synctest.Wait()
	l.gateMu.Lock()
	defer l.gateMu.Unlock()
	l.gate = make(chan struct{})
}

func (l *stallingLine) resume() { close(l.currentGate()) }

func (l *stallingLine) currentGate() chan struct{} {
	l.gateMu.Lock()
	defer l.gateMu.Unlock()
	return l.gate
}

// A stallingConn loses the message that it holds back when it is closed.
type stallingConn struct {
	transport.Conn
	line   *stallingLine
	closed context.Context
	cancel context.CancelFunc
}

func (c *stallingConn) Read() (transport.Kind, []byte, error) {
	kind, data, err := c.Conn.Read()
	select {
	case <-c.line.currentGate():
		return kind, data, err
	case <-c.closed.Done():
		return 0, nil, errDown
	}
}

func (c *stallingConn) Close(code uint16, reason string) error {
	c.cancel()
	return c.Conn.Close(code, reason)
}

func (r *rig) stallingClient(id *crypto.Identity) (*Client, *stallingLine) {
	l := &stallingLine{gate: make(chan struct{})}
	l.resume()
	l.dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := r.dial(ctx)
		if err != nil {
			return nil, err
		}
		closed, cancel := context.WithCancel(context.Background())
		return &stallingConn{conn, l, closed, cancel}, nil
	}
	return r.client(id, func(c *Config) { c.Dial = l.Dial }), l
}

var bulkyData = strings.Repeat("x", 500_000)

// overflowOutbox publishes enough to displace all that waits for a stalled subscriber of the topic.
func overflowOutbox(t *testing.T, c *Client, topic string) {
	t.Helper()
	for range 6 {
		publish(t, c, topic, bulkyData)
	}
}

// heardUntilQuiet returns all that a feed yields, except bulky publications and repeated gaps.
func heardUntilQuiet(t *testing.T, f *subscription.Feed) (all []string) {
	t.Helper()
	for {
		text := heard(t, f)
		switch {
		case text == "nothing":
			return all
		case len(text) >= len(bulkyData):
		case text != "gap" || len(all) == 0 || all[len(all)-1] != "gap":
			all = append(all, text)
		}
	}
}

func TestSlowRoomMemberGetsGap(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice := r.client(testenv.NumberedIdentity(1), nil)
		bob, link := r.stallingClient(testenv.NumberedIdentity(2))
		join := func(c *Client, name string) *Room {
			room, err := c.JoinRoom(t.Context(), name)
			require.NoError(t, err)
			return room
		}
		say := func(room *Room, text string, times int) {
			for range times {
				_, err := room.Send(t.Context(), []byte(text))
				require.NoError(t, err)
			}
		}
		busy, quiet := join(alice, "busy"), join(alice, "quiet")
		bobsBusy, bobsQuiet, unused := join(bob, "busy"), join(bob, "quiet"), join(bob, "unused")
		topics := subscribe(t, bob, "#")

		link.stall()
		say(busy, bulkyData, 6)
		say(quiet, "the last message", 1)
		say(busy, bulkyData, 6)
		link.resume()
		require.Equal(t, []string{"gap"}, heardUntilQuiet(t, bobsBusy.feed))
		require.Equal(t, []string{"gap"}, heardUntilQuiet(t, bobsQuiet.feed))
		require.Empty(t, heardUntilQuiet(t, unused.feed))
		require.Empty(t, heardUntilQuiet(t, topics.feed))
	})
}

// A notice of a gap that precedes the confirmation of a second subscription or room does not cover what the second one loses.
func TestLaterFeedGetsItsOwnGap(t *testing.T) {
	for _, key := range []subscription.Key{topicKey("a"), roomKey("a")} {
		bubble(t, func(t *testing.T, r *rig) {
			alice := r.client(testenv.NumberedIdentity(1), nil)
			bob, link := r.stallingClient(testenv.NumberedIdentity(2))
			follow := func(c *Client) *subscription.Feed {
				s, _ := c.subscribe(t.Context(), key, nil)
				return s.feed
			}
			flood := func() {
				for range 6 {
					_, err := alice.publisher.publish(t.Context(), key, []byte(bulkyData), sendOptionsOf(nil))
					require.NoError(t, err)
				}
			}
			follow(alice)
			follow(bob)
			link.stall()
			flood()
			later := make(chan *subscription.Feed, 1)
			go func() { later <- follow(bob) }()
			synctest.Wait()
			flood()
			link.resume()
			require.Equal(t, []string{"gap"}, heardUntilQuiet(t, <-later))
		})
	}
}

func TestDroppedRetainedValueIsReplayed(t *testing.T) {
	for _, filter := range []string{"home/lamp", "home/+"} {
		bubble(t, func(t *testing.T, r *rig) {
			alice := r.client(testenv.NumberedIdentity(1), nil)
			bob, link := r.stallingClient(testenv.NumberedIdentity(2))
			publish(t, alice, "home/lamp", "off", Retain())
			sub := subscribe(t, bob, filter)
			subscribe(t, bob, "noise")
			requireHeard(t, sub.feed, "home/lamp: off retained")

			link.stall()
			overflowOutbox(t, alice, "noise")
			publish(t, alice, "home/lamp", "on", Retain())
			overflowOutbox(t, alice, "noise")
			time.Sleep(8 * time.Second)
			link.resume()
			require.Equal(t, []string{"gap", "home/lamp: on retained"}, heardUntilQuiet(t, sub.feed))
		})
	}
}

// The relay has queued the value for the exact filter, which is gone when the queue drains.
func TestDroppedRetainedValueReachesOverlappingFilter(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice := r.client(testenv.NumberedIdentity(1), nil)
		bob, link := r.stallingClient(testenv.NumberedIdentity(2))
		exact, wide := subscribe(t, bob, "home/lamp"), subscribe(t, bob, "home/+")
		subscribe(t, bob, "noise")

		link.stall()
		overflowOutbox(t, alice, "noise")
		publish(t, alice, "home/lamp", "on", Retain())
		exact.Close()
		synctest.Wait()
		overflowOutbox(t, alice, "noise")
		link.resume()
		require.Equal(t, []string{"gap", "home/lamp: on retained"}, heardUntilQuiet(t, wide.feed))
	})
}

func TestRetainedValuesSurviveBufferOverflow(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(2), nil)
		want := []string{"lamp: on retained"}
		for i := range 9 { // more than fit into the buffer
			publish(t, alice, fmt.Sprint(i), "x", Retain())
			want = append(want, fmt.Sprint(i, ": x retained"))
		}
		sub := subscribe(t, bob, "#", Buffer(4))
		publish(t, alice, "lamp", "on", Retain())
		overflowOutbox(t, alice, "noise")
		synctest.Wait()

		var got []string
		for _, text := range heardUntilQuiet(t, sub.feed) {
			if text != "gap" {
				got = append(got, text)
			}
		}
		require.ElementsMatch(t, want, got)
	})
}

func TestOverlappingSubscriptionRepeatsNoRetainedValue(t *testing.T) {
	for _, second := range []string{"a/#", "a/+", "#"} {
		bubble(t, func(t *testing.T, r *rig) {
			alice, bob := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(2), nil)
			publish(t, alice, "a/before", "old", Retain())
			first := subscribe(t, bob, "a/#")
			requireHeard(t, first.feed, "a/before: old retained")
			publish(t, alice, "a/after", "old", Retain())
			publish(t, alice, "a/before", "new")
			publish(t, alice, "a/after", "new")
			requireHeard(t, first.feed, "a/after: old", "a/before: new", "a/after: new")

			requireHeard(t, subscribe(t, bob, second).feed, "a/after: old retained", "a/before: old retained", "nothing")
			requireHeard(t, first.feed, "nothing")
		})
	}
}

func TestResendAfterRestartKeepsNewerValue(t *testing.T) {
	for name, c := range map[string]struct {
		resent      []string
		newer, want string
	}{
		"a value":            {[]string{"old"}, "new", "a: new retained"},
		"over a cleared one": {[]string{"old"}, "", "nothing"},
		"a clearing":         {[]string{""}, "new", "a: new retained"},
		"15 values":          {strings.Split("abcdefghijklmno", ""), "new", "a: new retained"},
		// The history is too short to recognize these resends. The relay applies them, but must not end with a value
		// from the middle.
		"20 values": {strings.Split("abcdefghijklmnopqrst", ""), "new", "a: t retained"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.state = inbox.NewMemoryState(nil)
				r.start()
				alice, link := r.stallingClient(testenv.NumberedIdentity(1))
				bob := r.client(testenv.NumberedIdentity(2), nil)
				link.stall()
				for _, text := range c.resent {
					publish(t, alice, "a", text, Retain(), NoWait())
				}
				time.Sleep(time.Second)
				link.cut()
				synctest.Wait()
				publish(t, bob, "a", c.newer, Retain())

				r.stop()
				r.start()
				link.resume()
				link.up()
				require.NoError(t, alice.Flush(t.Context()))
				requireHeard(t, subscribe(t, bob, "a").feed, c.want)
			})
		})
	}
}

func TestSilentSearcherIsNotMatched(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, carol, dave := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3),
			testenv.NumberedIdentity(4)
		a, link := r.stallingClient(alice)
		silent := find(t, a, "pong")
		link.stall()
		second := find(t, r.client(bob, nil), "pong")
		third := find(t, r.client(carol, nil), "pong")
		peer, err := second.wait()
		require.NoError(t, err)
		require.Equal(t, carol.Public(), peer)
		requireMatched(t, second, third, bob, carol)

		link.resume()
		requireMatched(t, silent, find(t, r.client(dave, nil), "pong"), alice, dave)
	})
}

// When a player answers its ping late, the opponent who has arrived meanwhile may have gone silent too.
func TestLateAnswerPingsTheOpponent(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, carol := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		a, alicesLink := r.stallingClient(alice)
		b, bobsLink := r.stallingClient(bob)
		first := find(t, a, "pong")
		alicesLink.stall()
		second := find(t, b, "pong")
		defer second.cancel()
		bobsLink.stall()
		time.Sleep(15 * time.Second)
		alicesLink.resume()
		synctest.Wait()

		third := find(t, r.client(carol, nil), "pong")
		requireMatched(t, first, third, alice, carol)
	})
}

func TestPublicationUnderAKeyThatANewcomerLacksIsAGap(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var losing atomic.Bool
		owner := newOwner(t, r)
		bob := owner.invite(t, 2, loseLetters(&losing))
		losing.Store(true)
		require.NoError(t, owner.Remove(t.Context()))
		carol := owner.invite(t, 3)
		s := carol.listen(t, "door", NamesClear)
		bob.say(t, "door", "under the old key", NamesClear)
		require.Equal(t, []string{"gap"}, words(told(t, s)))
	})
}
