package client

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/transport"
)

// formerRecord returns the relay's record of former cards.
func formerRecord(t *testing.T, c *Client) []byte {
	t.Helper()
	record, err := c.records.Read(t.Context(), e2ee.FormerRecord)
	require.NoError(t, err)
	return record
}

func TestSecondDeviceOpensLettersForTheFormerCardInOrder(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice, bob := testenv.NumberedIdentity(1), s.device(testenv.NumberedIdentity(2))
		phone := withStore(false)
		require.NoError(t, s.device(alice, phone).Close())
		send(t, bob, alice, "before sharing")
		require.NoError(t, s.device(alice, phone, shared).Close())
		send(t, bob, alice, "to the former card")
		time.Sleep(11 * time.Minute)
		send(t, bob, alice, "to the derived card")
		require.NoError(t, bob.Close())

		laptop := s.device(alice, shared)
		for _, text := range []string{"before sharing", "to the former card", "to the derived card"} {
			require.Equal(t, text, next(t, laptop).Text())
		}
		require.Zero(t, laptop.Stats().Dropped)
	})
}

func TestLettersForTheFormerCardOutlastBrokenConnections(t *testing.T) {
	for _, seed := range testenv.Seeds(t, 8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.dialect.Durable = true
				alice, phone := testenv.NumberedIdentity(1), withStore(false)
				revoked, trace := revocations()
				r.visit(alice, phone)
				bob := r.client(testenv.NumberedIdentity(2), trace)
				const letters = 20
				for i := range letters {
					if i == letters/2 {
						r.visit(alice, allOf(phone, shared))
						time.Sleep(11 * time.Minute)
					}
					send(t, bob, alice, strconv.Itoa(i))
				}

				calmAt := time.Now().Add(time.Minute)
				dial := cutting(r.dial, rand.New(rand.NewPCG(seed, 0)), 2*letters, func() bool { return time.Now().After(calmAt) })
				laptop := r.client(alice, allOf(shared, func(c *Config) { c.Dial = dial }))
				var got []string
				for len(got) < letters {
					got = append(got, next(t, laptop).Text())
					require.Equal(t, strconv.Itoa(len(got)-1), got[len(got)-1])
				}
				require.Zero(t, laptop.Stats().Dropped)
				require.Empty(t, revoked)
			})
		})
	}
}

func TestWhoSharesFormerCards(t *testing.T) {
	secondary := func(c *Config) { c.Secondary = true }
	for name, o := range map[string]struct {
		set       func(*Config)
		publishes bool
		shares    bool
	}{
		"a device that is not shared":       {set: standby, publishes: true},
		"a standby device without the role": {set: shared, shares: true},
		"a secondary client":                {set: allOf(shared, secondary)},
		"a secondary client that publishes": {set: allOf(shared, secondary), publishes: true, shares: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				alice, phone := testenv.NumberedIdentity(1), withStore(false)
				r.visit(alice, phone)
				laptop := r.client(alice, shared)
				c := r.client(alice, allOf(phone, o.set))
				if o.publishes {
					require.NoError(t, c.PublishCard(t.Context()))
				}
				require.NoError(t, c.Close())
				require.Equal(t, o.shares, formerRecord(t, laptop) != nil)
			})
		})
	}
}

func TestFormerCardIsKeptForAWaitingLetterAndThenRemoved(t *testing.T) {
	bubble(t, func(t *testing.T, plain *rig) {
		phone := withStore(false)
		r := yearRig{plain, withStore(true)}
		r.dialect.Durable, r.state = true, inbox.NewMemoryState(nil)
		r.limit(relay.DialectLimits{})
		r.visit(yearsRecipient, phone)
		r.skip(cardRenew + day) // the card is due for renewal, but the relay has no other card
		r.write("hello")
		r.visit(yearsRecipient, allOf(phone, shared))
		r.skip(365 * day)
		r.stay()
		r.read(r.device, "hello")

		c := r.client(yearsRecipient, r.device)
		time.Sleep(time.Minute)
		require.Nil(t, formerRecord(t, c))
	})
}

func TestDeviceHasFormerCardsThatTheRelayHasLost(t *testing.T) {
	bubble(t, func(t *testing.T, plain *rig) {
		phone := withStore(false)
		r := yearRig{plain, withStore(true)}
		r.dialect.Durable = true
		r.visit(yearsRecipient, phone)
		r.write("first")
		bob := r.client(testenv.NumberedIdentity(3), nil)
		send(t, bob, yearsRecipient, "second")
		r.visit(yearsRecipient, allOf(phone, shared))
		r.read(r.device, "first", "second")
		send(t, bob, yearsRecipient, "third")
		require.NoError(t, bob.Close())
		r.restartOnState(inbox.NewMemoryState(nil))
		r.read(r.device, "third")
	})
}

// A fetchCounter counts the requests for a record.
type fetchCounter struct {
	transport.Conn
	count *atomic.Int32
}

func (c fetchCounter) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, m := range msgs {
		c.count.Add(int32(bytes.Count(m, []byte(recordwire.GetVerb))))
	}
	return c.Conn.Write(k, msgs)
}

func TestBurstOfUnreadableLettersCostsOneRequest(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		alice, bob := testenv.NumberedIdentity(1), r.client(testenv.NumberedIdentity(2), nil)
		r.visit(alice, emptyStore)
		for range 5 {
			send(t, bob, alice, "to a lost device")
		}
		require.NoError(t, bob.Close())

		var fetches atomic.Int32
		laptop := r.client(alice, allOf(shared, func(c *Config) {
			c.Dial = func(ctx context.Context) (transport.Conn, error) {
				conn, err := r.dial(ctx)
				return fetchCounter{conn, &fetches}, err
			}
		}))
		synctest.Wait()
		require.EqualValues(t, 5, laptop.Stats().Unreadable)
		require.EqualValues(t, 1, fetches.Load())
	})
}

func TestLetterIsUnreadableIfTheRelayWithholdsFormerCards(t *testing.T) {
	for name, withhold := range map[string]func(c *fakeConn, request *frame.Brep){
		"refusal": func(c *fakeConn, request *frame.Brep) {
			c.answer(frame.AppendRefusal(nil, readRequest(c.t, request.Payload).Number, frame.CodeDenied, ""))
		},
		"error": func(c *fakeConn, request *frame.Brep) {
			e := frame.Error{Code: frame.CodeDenied, ID: request.ID}
			c.write(&frame.Brep{Type: frame.TypeError, Flags: e.Flags(), Payload: e.Append(nil)})
		},
		"flood": func(c *fakeConn, _ *frame.Brep) {
			for range 3 * inbound.WindowBytes >> 20 {
				c.write(&frame.Brep{Type: frame.TypeMessage, Payload: make([]byte, 1<<20)})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
				keys, err := crypto.GenerateCardKeys()
				require.NoError(t, err)
				card, err := crypto.NewCard(alice, 1, time.Now(), time.Now().Add(day), keys)
				require.NoError(t, err)
				letter := &frame.Brep{Type: frame.TypeSealed, ID: [16]byte{1}, Sender: bob.Public()}
				content := crypto.Content{Type: crypto.Text, Data: []byte("x")}
				letter.Payload, letter.Signature, err = crypto.Seal(bob, card.SealKey(crypto.SuiteXWing), letter.ID, content)
				require.NoError(t, err)

				r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
					c.write(letter)
					for f, err := c.readAny(); err == nil; f, err = c.readAny() {
						if f.Type == frame.TypeRequest && !c.answerOwn(f.Payload) && readRequest(t, f.Payload).Verb == recordwire.GetVerb {
							withhold(c, &f)
						}
					}
				}}
				c, err := r.client(shared)
				require.NoError(t, err)
				synctest.Wait()
				require.EqualValues(t, 1, c.Stats().Unreadable)
			})
		})
	}
}

// A slowDownload reads 10 kB a second.
type slowDownload struct{ transport.Conn }

func (c slowDownload) Read() (transport.Kind, []byte, error) {
	k, b, err := c.Conn.Read()
	time.Sleep(time.Duration(len(b)) * time.Second / 10_000)
	return k, b, err
}

func TestNewWaitsForFormerCardsBehindABacklog(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		alice, bob, phone := testenv.NumberedIdentity(1), r.client(testenv.NumberedIdentity(2), nil), withStore(false)
		r.visit(alice, phone)
		text := strings.Repeat("x", 20_000)
		for range 10 {
			send(t, bob, alice, text)
		}
		require.NoError(t, bob.Close())

		dial := func(ctx context.Context) (transport.Conn, error) {
			conn, err := r.dial(ctx)
			return slowDownload{conn}, err
		}
		began := time.Now()
		c := r.client(alice, allOf(phone, shared, func(c *Config) { c.Dial = dial }))
		took := time.Since(began)
		require.NoError(t, c.Close())
		require.Equal(t, text, next(t, r.client(alice, shared)).Text())
		require.Greater(t, took, cards.Patience, "the link must be slow enough")
	})
}
