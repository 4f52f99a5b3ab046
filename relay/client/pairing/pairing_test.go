package pairing

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

type result struct {
	ch  *channel.Channel
	err error
}

func start(f func() (*channel.Channel, error)) <-chan result {
	done := make(chan result, 1)
	go func() {
		ch, err := f()
		done <- result{ch, err}
	}()
	return done
}

func invite(t *testing.T, p *relaytest.Peer, o *Options) (Code, <-chan result) {
	i, err := Invite(p.Client, o)
	require.NoError(t, err)
	return i.Code(), start(func() (*channel.Channel, error) { return i.Wait(t.Context()) })
}

func join(t *testing.T, p *relaytest.Peer, code Code, o *Options) <-chan result {
	return start(func() (*channel.Channel, error) { return Join(t.Context(), p.Client, code, o) })
}

// inviteWith is invite with a chosen code.
func inviteWith(t *testing.T, p *relaytest.Peer, code Code) <-chan result {
	i, err := Invite(p.Client, nil)
	require.NoError(t, err)
	i.side.code = code
	return start(func() (*channel.Channel, error) { return i.Wait(t.Context()) })
}

// expectPaired checks that Alice and Bob have got the two ends of one channel.
func expectPaired(t *testing.T, p *relaytest.Pair, alice, bob <-chan result) (a, b *channel.Channel) {
	t.Helper()
	rb := <-bob
	require.NoError(t, rb.err)
	ra := <-alice
	require.NoError(t, ra.err)
	require.Equal(t, p.Bob.Key(), ra.ch.Peer())
	require.Equal(t, p.Alice.Key(), rb.ch.Peer())
	require.NoError(t, ra.ch.Send(t.Context(), []byte("hello")))
	message, err := rb.ch.Receive(t.Context())
	require.NoError(t, err)
	require.Equal(t, "hello", string(message))
	return ra.ch, rb.ch
}

func inPair(t *testing.T, test func(*testing.T, *relaytest.Pair)) {
	synctest.Test(t, func(t *testing.T) { test(t, relaytest.NewPair(t, nil)) })
}

// meet does what a side does to get a channel, and sends nothing on it.
func meet(t *testing.T, p *relaytest.Peer, code Code) *channel.Channel {
	mux, service := channel.New(p.Client, nil), fmt.Sprint("sotto/pair/1/", code.number)
	listener, err := mux.Listen(t.Context(), service, channel.AllowAll)
	require.NoError(t, err)
	defer listener.Close()
	peer, err := p.FindMatch(t.Context(), service)
	require.NoError(t, err)
	var ch *channel.Channel
	if p.Key().String() < peer.String() {
		ch, err = mux.Dial(t.Context(), peer, service)
	} else {
		ch, err = listener.Accept(t.Context())
	}
	require.NoError(t, err)
	return ch
}

func TestPairing(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		began := time.Now()
		for range 2 { // each key invites once, so the dialer has both roles
			p.Alice, p.Bob = p.Bob, p.Alice
			code, alice := invite(t, p.Alice, &Options{Relay: "https://relay.example.org"})
			code = mustParse(t, code.String())
			assert.Equal(t, "wss://relay.example.org", code.Relay)
			expectPaired(t, p, alice, join(t, p.Bob, code, nil))
		}
		assert.Less(t, time.Since(began), time.Second)
	})
}

func TestVerifiedIsCalledByTheListenerFirstAndNeverForAWrongCode(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		dialer, listener := p.Alice.Key(), p.Bob.Key()
		if dialer.String() > listener.String() {
			dialer, listener = listener, dialer
		}
		verified := make(chan crypto.PublicKey, 2)
		o := &Options{Verified: func(peer crypto.PublicKey) {
			if peer == dialer {
				time.Sleep(time.Second) // the dialer would overtake a listener that had already answered
			}
			verified <- peer
		}}
		for range 2 { // each key invites once, so the dialer has both roles
			p.Alice, p.Bob = p.Bob, p.Alice
			code, alice := invite(t, p.Alice, o)
			expectPaired(t, p, alice, join(t, p.Bob, code, o))
			require.Len(t, verified, 2)
			assert.Equal(t, []crypto.PublicKey{dialer, listener}, []crypto.PublicKey{<-verified, <-verified})

			code, alice = invite(t, p.Alice, o)
			code.words[1] += "x"
			assert.ErrorIs(t, (<-join(t, p.Bob, code, o)).err, ErrWrongCode)
			assert.ErrorIs(t, (<-alice).err, ErrWrongCode)
			require.Empty(t, verified)
		}
	})
}

// A session can bind 256 endpoints, and each Mux binds at least one.
func TestEndedChannelsReleaseTheirEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := relaytest.NewPair(t, &relaytest.PairOptions{Server: &relay.Server{Limits: relay.Limits{Endpoints: 4}}})
		for range 5 {
			code, alice := invite(t, p.Alice, nil)
			a, _ := expectPaired(t, p, alice, join(t, p.Bob, code, nil))
			require.NoError(t, a.Close())
			time.Sleep(time.Second)
		}
	})
}

func TestRenewAllowsOneMoreAttemptAfterEachSuccess(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		i, err := Invite(p.Alice.Client, nil)
		require.NoError(t, err)
		wait := func() <-chan result { return start(func() (*channel.Channel, error) { return i.Wait(t.Context()) }) }
		for range 2 {
			assert.ErrorContains(t, i.Renew(), "requires a successful Wait")
			expectPaired(t, p, wait(), join(t, p.Bob, i.Code(), nil))
			require.NoError(t, i.Renew())
		}
		alice, wrong := wait(), i.Code()
		wrong.words[1] += "x"
		assert.ErrorIs(t, (<-join(t, p.Bob, wrong, nil)).err, ErrWrongCode)
		assert.ErrorIs(t, (<-alice).err, ErrWrongCode)
		assert.ErrorContains(t, i.Renew(), "requires a successful Wait")
	})
}

func TestWrongCodeFailsOnBothSidesAndIsUsedUp(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		i, err := Invite(p.Alice.Client, nil)
		require.NoError(t, err)
		alice := start(func() (*channel.Channel, error) { return i.Wait(t.Context()) })
		wrong, began := i.Code(), time.Now()
		wrong.words[1] += "x"
		assert.ErrorIs(t, (<-join(t, p.Bob, wrong, nil)).err, ErrWrongCode)
		assert.ErrorIs(t, (<-alice).err, ErrWrongCode)
		assert.Less(t, time.Since(began), time.Second)

		bob := join(t, p.Bob, i.Code(), nil)
		_, err = i.Wait(t.Context())
		assert.ErrorContains(t, err, "only once")
		assert.ErrorIs(t, (<-bob).err, ErrNotFound)
		assert.WithinDuration(t, began.Add(15*time.Second), time.Now(), time.Second)
	})
}

func TestExpiryAndCancellation(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		began := time.Now()
		code, alice := invite(t, p.Alice, nil)
		assert.ErrorIs(t, (<-alice).err, ErrExpired)
		assert.Equal(t, 10*time.Minute, time.Since(began))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := Join(ctx, p.Bob.Client, code, nil)
		assert.Equal(t, context.DeadlineExceeded, err)

		_, alice = invite(t, p.Alice, nil)
		synctest.Wait()
		require.NoError(t, p.Alice.Close())
		assert.ErrorIs(t, (<-alice).err, client.ErrClosed)
	})
}

func TestAnotherPurposeCostsNoGuess(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, alice := invite(t, p.Alice, &Options{Purpose: "share"})
		for range 4 {
			assert.Equal(t, &PurposeError{Purpose: "share"}, (<-join(t, p.Peer(t, nil), code, &Options{Purpose: "contact"})).err)
		}
		expectPaired(t, p, alice, join(t, p.Bob, code, &Options{Purpose: "share"}))
	})
}

func TestEqualRolesCostNoGuess(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, alice := invite(t, p.Alice, nil)
		carol := p.Peer(t, nil)
		other := inviteWith(t, carol, code)
		time.Sleep(5 * time.Second)
		require.Empty(t, other)
		require.NoError(t, carol.Close())
		expectPaired(t, p, alice, join(t, p.Bob, code, nil))
	})
}

func TestSilentPeerCostsNoGuess(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, alice := invite(t, p.Alice, nil)
		meet(t, p.Peer(t, nil), code)
		expectPaired(t, p, alice, join(t, p.Bob, code, nil))
	})
}

func TestInviterThatEndsAtOnceIsNotAWrongCode(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		for range 10 {
			code, alice := invite(t, p.Alice, nil)
			bob := join(t, p.Bob, code, nil)
			r := <-alice
			require.NoError(t, r.err)
			r.ch.Abort()
			require.NoError(t, (<-bob).err)
		}
	})
}

func TestPeerThatListensLate(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		if p.Alice.Key().String() > p.Bob.Key().String() {
			p.Alice, p.Bob = p.Bob, p.Alice // so that Alice dials
		}
		code, _ := invite(t, p.Alice, nil)
		service := fmt.Sprint("sotto/pair/1/", code.number)
		_, err := p.Bob.FindMatch(t.Context(), service)
		require.NoError(t, err)
		time.Sleep(time.Second)
		listener, err := channel.New(p.Bob.Client, nil).Listen(t.Context(), service, channel.AllowAll)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = listener.Accept(ctx)
		require.NoError(t, err)
	})
}

func TestAttemptCountsWhenThePeerVanishes(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		began := time.Now()
		code, alice := invite(t, p.Alice, nil)
		require.NoError(t, meet(t, p.Bob, code).Send(t.Context(), (&exchange{role: joiner}).hello()))
		assert.ErrorIs(t, (<-alice).err, ErrWrongCode)
		assert.WithinDuration(t, began.Add(30*time.Second), time.Now(), time.Second)
	})
}

func TestOnlyTheMatchedKeyGetsAChannel(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		if p.Alice.Key().String() < p.Bob.Key().String() {
			p.Alice, p.Bob = p.Bob, p.Alice // so that Alice accepts
		}
		code, alice := invite(t, p.Alice, nil)
		synctest.Wait()
		mux := channel.New(p.Peer(t, nil).Client, nil)
		stranger := start(func() (*channel.Channel, error) {
			return mux.Dial(t.Context(), p.Alice.Key(), fmt.Sprint("sotto/pair/1/", code.number))
		})
		synctest.Wait()
		expectPaired(t, p, alice, join(t, p.Bob, code, nil))
		assert.ErrorIs(t, (<-stranger).err, channel.ErrRefused)
	})
}

// A relay can match each side with a key of its own. Alice and Bob are at two relays here, which has
// the same effect, and every message is passed on unchanged.
func TestRelayInTheMiddleFails(t *testing.T) {
	inPair(t, func(t *testing.T, left *relaytest.Pair) {
		right := relaytest.NewPair(t, nil)
		code, alice := invite(t, left.Alice, nil)
		bob := join(t, right.Bob, code, nil)
		forward := func(from, to *channel.Channel) {
			defer to.Abort()
			for {
				message, err := from.Receive(t.Context())
				if err != nil || to.Send(t.Context(), message) != nil {
					return
				}
			}
		}
		toAlice, toBob := meet(t, left.Bob, code), meet(t, right.Alice, code)
		go forward(toAlice, toBob)
		go forward(toBob, toAlice)
		assert.ErrorIs(t, (<-alice).err, ErrWrongCode)
		assert.ErrorIs(t, (<-bob).err, ErrWrongCode)
	})
}

func TestFiftyPairsOnTenNumbers(t *testing.T) {
	testenv.Long(t)
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		random := testenv.Rand(t)
		partners := map[crypto.PublicKey]<-chan result{} // by the key that the result must have
		for i := range 50 {
			a, b := p.Peer(t, nil), p.Peer(t, nil)
			code := Code{number: random.Uint32N(10), words: [2]string{"word", fmt.Sprint(i)}}
			delay := testenv.RandDuration(random, 3*time.Second)
			partners[b.Key()] = inviteWith(t, a, code)
			partners[a.Key()] = start(func() (*channel.Channel, error) {
				time.Sleep(delay)
				return Join(t.Context(), b.Client, code, nil)
			})
			time.Sleep(500 * time.Millisecond)
		}
		paired := 0
		for partner, done := range partners {
			if r := <-done; r.err == nil {
				assert.Equal(t, partner, r.ch.Peer())
				paired++
			} else {
				assert.Contains(t, []error{ErrWrongCode, ErrExpired, ErrNotFound}, r.err)
			}
		}
		assert.Positive(t, paired)
		t.Log("paired sides:", paired)
	})
}

func TestInvitationOutlastsCutConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testenv.SeedBackoff(t)
		network := relaytest.NewNetwork(t, testenv.FreshSeed(t))
		p := relaytest.NewPair(t, &relaytest.PairOptions{Network: network})
		slow := relaytest.Faults{Delay: 50 * time.Millisecond}
		network.Set(slow, slow)
		for after := time.Duration(0); after < 900*time.Millisecond; after += 75 * time.Millisecond {
			code, alice := invite(t, p.Alice, nil)
			time.Sleep(time.Minute)
			network.Cut()
			time.Sleep(time.Minute)
			bob := join(t, p.Bob, code, nil)
			time.Sleep(after)
			network.Cut()
			a, _ := expectPaired(t, p, alice, bob)
			a.Abort()
		}
	})
}

func TestMistakesAreExplained(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		for want, o := range map[string]*Options{
			"Purpose": {Purpose: strings.Repeat("x", 65)}, "Timeout": {Timeout: -1}, "Relay": {Relay: "ftp://relay.example.org"},
		} {
			_, err := Invite(p.Alice.Client, o)
			assert.ErrorContains(t, err, "Options."+want)
		}
		assert.ErrorContains(t, (<-join(t, p.Bob, Code{}, nil)).err, "ParseCode")
		code, _ := invite(t, p.Alice, nil)
		synctest.Wait()
		assert.ErrorContains(t, (<-join(t, p.Alice, code, nil)).err, "different identities")
		for number := range uint32(9) {
			inviteWith(t, p.Alice, Code{number: number})
		}
		synctest.Wait()
		assert.ErrorContains(t, (<-inviteWith(t, p.Alice, Code{number: 9})).err, "too many codes")
	})
}

func TestJoinWithoutAConnectionSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, testenv.FreshSeed(t))
		p := relaytest.NewPair(t, &relaytest.PairOptions{Network: network})
		network.Cut()
		defer network.Suspend()()
		assert.ErrorContains(t, (<-join(t, p.Bob, newCode(), nil)).err, "no connection to the relay")
	})
}

func TestExchangeContacts(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		ann := Contact{Pairing: crypto.Pairing{Key: p.Alice.Key(), Host: "a.example.org", TLS: true, Card: 3}, Name: "Ann\x1b[2J"}
		swap := func(fromBob Contact) (atAlice Contact, aliceErr, bobErr error) {
			code, alice := invite(t, p.Alice, nil)
			a, b := expectPaired(t, p, alice, join(t, p.Bob, code, nil))
			done := make(chan error)
			go func() {
				got, err := ExchangeContacts(t.Context(), b, fromBob)
				if err == nil {
					assert.Equal(t, ann, got)
				}
				done <- err
			}()
			atAlice, aliceErr = ExchangeContacts(t.Context(), a, ann)
			return atAlice, aliceErr, <-done
		}
		_, err := OwnContact(t.Context(), p.Bob.Client, "tcp://b.example.org:7000", "")
		assert.ErrorContains(t, err, "wss://")
		bob, err := OwnContact(t.Context(), p.Bob.Client, "https://b.example.org/sotto/?access_token=secret", "Bob")
		require.NoError(t, err)
		assert.Equal(t, "wss://b.example.org/sotto/", bob.Pairing.URL())
		assert.NotZero(t, bob.Pairing.Card)
		got, aliceErr, bobErr := swap(bob)
		require.NoError(t, aliceErr)
		require.NoError(t, bobErr)
		assert.Equal(t, bob, got)

		_, aliceErr, bobErr = swap(Contact{Pairing: crypto.Pairing{Key: testenv.Identity(t).Public(), Host: "b.example.org"}})
		assert.ErrorContains(t, aliceErr, "another key")
		assert.ErrorIs(t, bobErr, channel.ErrAborted)

		_, aliceErr, bobErr = swap(Contact{Pairing: p.Bob.Pairing()})
		assert.ErrorIs(t, aliceErr, channel.ErrAborted)
		assert.ErrorContains(t, bobErr, "the host of a relay")

		_, _, bobErr = swap(Contact{Pairing: bob.Pairing, Name: strings.Repeat("x", 257)})
		assert.ErrorContains(t, bobErr, "256 bytes")

		code, alice := invite(t, p.Alice, nil)
		a, _ := expectPaired(t, p, alice, join(t, p.Bob, code, nil))
		_, err = ExchangeContacts(t.Context(), a, ann)
		assert.ErrorIs(t, err, channel.ErrTimeout)
	})
}
