package history

// These tests check the promises of docs/spec/groups.md from the outside: they use the clients' public
// API and a real relay, and look only at what is on the wire.

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// longAbsence is longer than a relay keeps letters.
const longAbsence = 20 * day

// settle waits until the clients have done what they do by themselves.
func settle() {
	time.Sleep(time.Minute)
	synctest.Wait()
}

// A watchedWorld records the frames that all its clients send.
type watchedWorld struct {
	*world
	words int // the number of words that expectGroup has made up

	mu   sync.Mutex
	sent []frame.Brep
}

func inWatchedWorld(t *testing.T, test func(*watchedWorld)) {
	w := new(watchedWorld)
	inWorld(t, func(inner *world) {
		w.world = inner
		w.limits.Unmetered = true
		w.configure = func(p *person, c *client.Config) {
			c.Trace = nil
			tap(c, w.record, func(_ frame.Brep, size int) bool {
				p.downloaded.Add(int64(size))
				return true
			})
		}
	}, func(*world) { test(w) })
}

func (w *watchedWorld) record(f frame.Brep) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = append(w.sent, f)
}

// rosters returns all rosters that have been submitted.
func (w *watchedWorld) rosters() (all []*roster.Roster) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.sent {
		if f.Type == frame.TypeRoster {
			r, err := roster.Parse(f.Payload[1:])
			require.NoError(w, err)
			all = append(all, r)
		}
	}
	return all
}

// tap shows a client's frames to two functions. An incoming frame is lost if received returns false.
func tap(c *client.Config, sent func(frame.Brep), received func(f frame.Brep, size int) bool) {
	dial := c.Dial
	c.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return tappedConn{conn, sent, received}, nil
	}
}

type tappedConn struct {
	transport.Conn
	sent     func(frame.Brep)
	received func(frame.Brep, int) bool
}

func (c tappedConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, b, err := c.Conn.Read()
		if f, malformed := frame.DecodeBrep(bytes.Clone(b)); err != nil || malformed != nil || c.received(f, len(b)) {
			return kind, b, err
		}
	}
}

func (c tappedConn) Write(kind transport.Kind, messages [][]byte) (int, error) {
	for _, b := range messages {
		if f, err := frame.DecodeBrep(bytes.Clone(b)); err == nil {
			c.sent(f)
		}
	}
	return c.Conn.Write(kind, messages)
}

// A spy is a member who ignores her removal, keeps every key that anybody seals to her, and is shown
// all that the others send to the relay.
type spy struct {
	*person
	world   *watchedWorld
	keyring *e2ee.Keyring
	mail    []frame.Brep // guarded by world.mu
}

// spy adds a spy to the group.
func (w *watchedWorld) spy() *spy {
	s := &spy{person: &person{w: w.world, identity: testenv.Identity(w), network: relaytest.NewNetwork(w, 1)}, world: w}
	var err error
	// Without a Store, her client derives the same keys.
	s.keyring, err = e2ee.NewKeyring(w.Context(), s.identity, nil, e2ee.Random, quiet, time.Now)
	require.NoError(w, err)
	removed, _ := roster.Signal{Kind: roster.Removed}.Encode()
	s.connect(func(c *client.Config) {
		tap(c, func(frame.Brep) {}, func(f frame.Brep, _ int) bool {
			if f.Type != frame.TypeSealed {
				return true
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			s.mail = append(s.mail, f)
			return !bytes.HasPrefix(f.ID[:], removed)
		})
	})
	require.NoError(w, w.ann.group().Add(w.Context(), s.key()))
	settle()
	return s
}

// keys returns the group keys and log keys that the spy can get from her mail and from all key blocks.
func (s *spy) keys() (groupKeys []*crypto.GroupKey, logKeys []roster.LogKey) {
	s.world.mu.Lock()
	sealed := slices.Clone(s.mail)
	s.world.mu.Unlock()
	var blocks []*roster.KeyBlock
	for _, r := range s.world.rosters() {
		block, err := roster.ParseKeyBlock(r.KeyBlock)
		require.NoError(s.w, err)
		blocks = append(blocks, block)
		if hers, err := frame.DecodeBrep(block.Frames[s.key()]); err == nil {
			sealed = append(sealed, hers)
		}
	}
	_, lasting, err := s.identity.LastingCard()
	require.NoError(s.w, err)
	for _, f := range sealed {
		opened, err := s.keyring.Open(&f, time.Time{})
		content := opened.Content
		if err != nil {
			content, err = crypto.OpenSealed(f.Sender, f.ID, &f.Signature, f.Payload, lasting)
		}
		require.NoError(s.w, err)
		if content.Type != crypto.GroupKeys && content.Type != roster.ContentType {
			continue
		}
		key, _, err := roster.ParseContent(content.Data)
		require.NoError(s.w, err)
		groupKeys, logKeys = append(groupKeys, key), append(logKeys, roster.DeriveLogKey(key))
		for _, block := range blocks {
			earlier, _ := block.Open(s.w.address(), key)
			for _, k := range earlier {
				logKeys = append(logKeys, k.Key)
			}
		}
	}
	return groupKeys, logKeys
}

// decrypt returns the plaintext of all publications and log entries that the spy can open.
func (s *spy) decrypt() (publications, entries string) {
	groupKeys, logKeys := s.keys()
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	for _, f := range s.world.sent {
		switch f.Type {
		case frame.TypePublish:
			p, err := frame.DecodePublication(f.Payload)
			require.NoError(s.w, err)
			for _, key := range groupKeys {
				if content, err := key.Open(string(p.Name), p.Content); err == nil {
					publications += string(content.Data) + " "
					break
				}
			}
		case frame.TypeAppend:
			header, encrypted, err := logs.DecodeHeader(f.Type, f.Payload)
			require.NoError(s.w, err)
			associated := header.Append(append([]byte{byte(f.Type)}, f.Sender[:]...), f.Type)
			for _, key := range logKeys {
				if body, err := key.AEAD().Open(nil, nil, encrypted, associated); err == nil {
					entries += string(bytes.TrimRight(body[4+entryHeadSize+4:], "\x00")) + " "
					break
				}
			}
		}
	}
	return publications, entries
}

// expectShutOut checks that the spy can read the word "public", and no word that begins with "secret".
func (s *spy) expectShutOut() {
	s.w.Helper()
	publications, entries := s.decrypt()
	for what, text := range map[string]string{"publications": publications, "log entries": entries} {
		assert.Contains(s.w, text, "public", "the spy cannot even read the %s from before her removal", what)
		assert.NotContains(s.w, text, "secret", "the removed member can decrypt %s", what)
	}
}

func (w *world) address() logs.Group { return roster.Address(w.ann.key(), w.id) }

// say publishes a word and appends it to the log.
func (p *person) say(word string) error {
	ctx, cancel := context.WithTimeout(p.w.Context(), time.Minute)
	defer cancel()
	_, published := p.group().Topics(client.NamesClear).Publish(ctx, "talk", []byte(word))
	log, err := Open(ctx, p.group(), "notes", nil)
	if err == nil {
		err = log.Append(ctx, []byte(word))
	}
	if err != nil {
		return err
	}
	return published
}

// listen subscribes to the group's topic. The result returns what has arrived since it was last called.
func (p *person) listen(names client.Names) (heard func() []string) {
	p.w.Helper()
	ctx, cancel := context.WithTimeout(p.w.Context(), time.Minute)
	defer cancel()
	sub, err := p.group().Topics(names).Subscribe(ctx, "talk")
	require.NoError(p.w, err)
	return func() (words []string) {
		ctx, cancel := context.WithTimeout(p.w.Context(), time.Minute)
		defer cancel()
		for m, err := range sub.Messages(ctx) {
			if err == nil && !m.Gap {
				words = append(words, string(m.Data))
			}
		}
		return words
	}
}

// history returns the items of the log.
func (p *person) history() (words []string) {
	p.w.Helper()
	ctx, cancel := context.WithTimeout(p.w.Context(), time.Minute)
	defer cancel()
	log, err := Open(ctx, p.group(), "notes", nil)
	require.NoError(p.w, err)
	for e, err := range log.Read(ctx, Cursor{}) {
		require.NoError(p.w, err)
		for _, item := range e.Items {
			words = append(words, string(item))
		}
		if e.CaughtUp {
			break
		}
	}
	return words
}

// expectJoined checks that a client has the group and its key. It does not open the log, which would join
// the group.
func (p *person) expectJoined() {
	p.w.Helper()
	require.Len(p.w, p.Groups(), 1, "the client does not list the group")
	require.NoError(p.w, p.group().Err())
}

// awaitGroup waits until the client has the group, or for the longest pause between two invitations.
func (p *person) awaitGroup() {
	for start := time.Now(); len(p.Groups()) == 0 && time.Since(start) <= day+time.Hour; {
		settle()
	}
	settle()
}

// expectGroup checks that the group consists of Ann and the given members, who are all online, and that each
// of them gets what each publishes. If the group is hosted, they must also read one another's entries.
func (w *watchedWorld) expectGroup(hosted bool, members ...*person) {
	w.Helper()
	var keys []crypto.PublicKey
	for _, p := range members {
		keys = append(keys, p.key())
	}
	all := append([]*person{w.ann}, members...)
	var heard []func() []string
	for i, p := range all {
		p.expectJoined()
		assert.Equal(w, sortedKeys(keys), sortedKeys(p.group().Members()), "the list of person %d; 0 is the owner", i)
		heard = append(heard, p.listen(client.NamesClear))
	}
	var words []string
	for i, p := range all {
		w.words++
		word := fmt.Sprint("secret-", w.words)
		words = append(words, word)
		var err error
		if hosted {
			err = p.say(word)
		} else {
			_, err = p.group().Topics(client.NamesClear).Publish(w.Context(), "talk", []byte(word))
		}
		require.NoError(w, err, "person %d cannot write", i)
	}
	for i, p := range all {
		assert.Subset(w, heard[i](), words, "the publications that person %d has received", i)
		if hosted {
			assert.Subset(w, p.history(), words, "the entries that person %d has read", i)
		}
	}
}

func sortedKeys(keys []crypto.PublicKey) (short []string) {
	for _, k := range keys {
		short = append(short, k.String()[:8])
	}
	slices.Sort(short)
	return short
}

// testMissedRemoval lets Ann remove a spy while Bob, an admin, is away. The relay then restarts empty, and
// Bob makes a change before Ann returns. change returns the members that there should be besides Bob and Cat.
func testMissedRemoval(t *testing.T, change func(w *watchedWorld, dan *person) []*person) {
	for name, c := range map[string]struct{ secondChange, catFirst bool }{
		"one change by the owner":             {},
		"two changes by the owner":            {secondChange: true},
		"a member returns first":              {catFirst: true},
		"two changes, a member returns first": {secondChange: true, catFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWatchedWorld(t, func(w *watchedWorld) {
				cat, dan, eve := w.member(), w.member(), w.spy()
				require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
				require.NoError(w, w.ann.say("public"))
				settle()

				w.bob.Close()
				require.NoError(w, w.ann.group().Remove(w.Context(), eve.key()))
				members := []*person{w.bob, cat}
				if c.secondChange {
					members = append(members, w.member())
				}
				require.NoError(w, w.ann.say("secret-before-the-restart"))
				settle()
				away := append([]*person{w.ann, dan}, members[1:]...)
				for _, p := range away {
					p.Close()
				}
				w.state = inbox.NewMemoryState(nil)
				w.restart(newStore(w.T))

				w.bob.connect()
				settle()
				members = append(members, change(w, dan)...)
				settle()

				// Those who know of the removal may be unable to write at first, but must not write for the spy.
				if c.catFirst {
					_ = cat.connect().say("secret-of-a-member-at-once")
					settle()
					_ = cat.say("secret-of-a-member-later")
				}
				_ = w.ann.connect().say("secret-of-the-owner-at-once")
				settle()
				_ = w.ann.say("secret-of-the-owner-later")
				for _, p := range away[1:] {
					if p.Err() != nil {
						p.connect()
					}
				}
				settle()

				defer eve.expectShutOut()
				w.expectGroup(true, members...)
				if !slices.Contains(members, dan) {
					assert.Error(w, dan.say("from-a-removed-member"))
				}
				assert.Error(w, eve.say("from-the-spy"))
			})
		})
	}
}

func TestRemovalHoldsWhenAdminAdds(t *testing.T) {
	testenv.Long(t)
	testMissedRemoval(t, func(w *watchedWorld, dan *person) []*person {
		newcomer := w.person()
		require.NoError(w, w.bob.group().Add(w.Context(), newcomer.key()))
		return []*person{dan, newcomer}
	})
}

func TestRemovalHoldsWhenAdminRemoves(t *testing.T) {
	testenv.Long(t)
	testMissedRemoval(t, func(w *watchedWorld, dan *person) []*person {
		require.NoError(w, w.bob.group().Remove(w.Context(), dan.key()))
		return nil
	})
}

// If lost rosters were sent again, an admin that got only the first of them could repair the relay from it, without
// the later members.
func TestLostRosterLetterIsNotSentAgain(t *testing.T) {
	inWatchedWorld(t, func(w *watchedWorld) {
		sealedForBob := func() (ids [][16]byte) {
			w.mu.Lock()
			defer w.mu.Unlock()
			bob := w.bob.key()
			for _, f := range w.sent {
				if f.Type == frame.TypeSealed && bytes.HasPrefix(f.Payload, bob[:]) {
					ids = append(ids, f.ID)
				}
			}
			w.sent = nil
			return ids
		}
		require.NoError(w, w.ann.say("hosted"))
		settle()
		w.bob.Close()
		sealedForBob()
		w.member()
		settle()
		lost := sealedForBob()
		require.Len(w, lost, 1)

		w.state = inbox.NewMemoryState(nil)
		w.restart(newStore(w.T))
		settle()
		assert.NotContains(w, sealedForBob(), lost[0])
	})
}

// testBusyAdmin lets Ann, who is 30 ms away, remove Bob, an admin who submits a roster every 10 ms. He
// signs them himself, because a client would be slowed down by telling the members. edit may change each one.
func testBusyAdmin(t *testing.T, edit func(*watchedWorld, *roster.Roster)) {
	inWatchedWorld(t, func(w *watchedWorld) {
		cat := w.member()
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		settle()
		w.ann.network.Set(relaytest.Faults{Delay: 30 * time.Millisecond}, relaytest.Faults{Delay: 30 * time.Millisecond})
		w.bob.Close()
		w.bob.connect(func(c *client.Config) { c.Store, c.Secondary = nil, true }) // it does nothing by itself
		conn, rosters := extension.PartsOf(w.bob.Client).Connections.Current(), w.rosters()
		last := rosters[len(rosters)-1]

		ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
		defer cancel()
		var changes atomic.Int64
		var busy sync.WaitGroup
		busy.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				next := *last
				next.Serial, next.Previous = last.Serial+1, last.ID
				edit(w, &next)
				signed, err := roster.Sign(w.bob.identity, next)
				if !assert.NoError(w, err) {
					return
				}
				reply, err := conn.Call(ctx, newFrame(frame.TypeRoster, slices.Concat([]byte{0}, signed.Encoded, signed.KeyBlock)))
				if err == nil && reply.Code == 0 {
					last = signed
					changes.Add(1)
				}
			}
		})
		time.Sleep(200 * time.Millisecond)
		before := changes.Load()
		err := w.ann.group().Remove(ctx, w.bob.key())
		time.Sleep(time.Second) // he keeps trying
		cancel()
		busy.Wait()
		require.Greater(w, before, int64(10), "the admin was not busy")
		require.NoError(w, err)

		settle()
		w.expectGroup(true, cat)
		assert.Empty(w, cat.group().Admins())
		assert.Error(w, w.bob.say("from-the-former-admin"))
	})
}

// Bob is a bot, which removes somebody and posts several times in each of Ann's round trips.
func TestDismissalUndoesNothingThatAnAdminHasDone(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		var crowd []crypto.PublicKey
		for range 12 {
			crowd = append(crowd, w.person().key())
		}
		require.NoError(w, w.ann.group().Add(w.Context(), crowd...))
		log := w.bob.open(nil)
		slow := relaytest.Faults{Delay: 200 * time.Millisecond}
		w.ann.network.Set(slow, slow)

		var words []string
		var removed []crypto.PublicKey
		var bot sync.WaitGroup
		bot.Go(func() {
			for i := 0; ; i++ {
				key := crowd[min(i/8, len(crowd)-1)]
				if err := w.bob.group().Remove(w.Context(), key); err != nil {
					assert.ErrorIs(w, err, client.ErrNotOwner)
					return
				}
				removed = append(removed, key)
				words = append(words, fmt.Sprint(i))
				assert.NoError(w, log.Append(w.Context(), []byte(words[i])))
				time.Sleep(70 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		began := time.Now()
		require.NoError(w, w.ann.group().SetAdmins(w.Context()))
		bot.Wait()
		w.expect(w.ann.open(nil), Cursor{}, strings.Join(words, " "))
		require.NotContains(w, w.ann.group().Members(), removed[len(removed)-1])
		require.Less(w, time.Since(began), 15*time.Second)
	})
}

func TestAdminWaitsOnlyWhileTheOwnerTries(t *testing.T) {
	for name, ownerGivesUp := range map[string]bool{"the owner succeeds": false, "the owner gives up": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				cat, dan := w.member(), w.member()
				require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
				settle()
				w.ann.network.Set(relaytest.Faults{Delay: time.Second}, relaytest.Faults{})
				ctx, giveUp := context.WithCancel(w.Context())
				defer giveUp()
				go func() { _ = w.ann.group().SetAdmins(ctx, w.bob.key(), cat.key()) }()
				time.Sleep(1500 * time.Millisecond) // her roster is on its way
				require.NoError(w, w.bob.group().Remove(w.Context(), w.person().key()))
				time.Sleep(time.Second)
				if ownerGivesUp {
					giveUp()
				}
				began := time.Now()
				require.NoError(w, w.bob.group().Remove(w.Context(), dan.key()))
				require.Equal(w, ownerGivesUp, time.Since(began) > 5*time.Second, time.Since(began))
				require.Equal(w, !ownerGivesUp, slices.Contains(w.bob.group().Admins(), cat.key()))
			})
		})
	}
}

func TestOwnerRemovesBusyAdmin(t *testing.T) {
	testBusyAdmin(t, func(*watchedWorld, *roster.Roster) {})
}

func TestOwnerRemovesAdminWhoRaisesTheEpoch(t *testing.T) {
	testBusyAdmin(t, func(w *watchedWorld, r *roster.Roster) {
		r.Epoch = uint32(time.Now().Add(day).Unix()) // the highest that the relay allows
		key, err := crypto.ParseGroupKey(append(binary.BigEndian.AppendUint32(w.id[:], r.Epoch), strings.Repeat("k", 32)...))
		if assert.NoError(w, err) {
			r.KeyBlock = roster.NewKeyBlock(w.address(), key, nil).Encode() // nobody else gets the key
		}
	})
}

func TestValueRetainedAfterRemovalIsDropped(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct{ byAdmin, restarts, lettersLost bool }{
		"by the owner, reconnect": {},
		"by the owner, restart":   {restarts: true},
		"by an admin, reconnect":  {byAdmin: true},
		"by an admin, restart":    {byAdmin: true, restarts: true},
		"letters lost, restart":   {lettersLost: true, restarts: true},
		"letters lost, reconnect": {lettersLost: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWatchedWorld(t, func(w *watchedWorld) {
				cat, eve := w.member(), w.spy()
				require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
				settle()
				keys, _ := eve.keys()
				key := keys[0]
				clear, blinded := cat.listen(client.NamesClear), cat.listen(client.NamesBlinded)
				plugIn := cat.unplug()
				if c.restarts {
					cat.Close()
				}
				remover := w.ann
				if c.byAdmin {
					w.ann.Close()
					remover = w.bob
				}
				require.NoError(w, remover.group().Remove(w.Context(), eve.key()))
				settle()
				if c.lettersLost {
					w.loseLetters(w.ann, w.bob)
				}

				blindedName, err := key.BlindTopic("talk", false)
				require.NoError(w, err)
				for _, topic := range []string{"talk", blindedName} {
					sealed, err := key.Seal(topic, crypto.Content{Type: crypto.Raw, Data: []byte("forged")})
					require.NoError(w, err)
					_, err = eve.Publish(w.Context(), topic, sealed, client.Retain())
					require.NoError(w, err)
				}

				cat.network.Set(relaytest.Faults{Delay: 30 * time.Millisecond}, relaytest.Faults{Delay: 30 * time.Millisecond})
				if plugIn(); c.restarts {
					restarted, err := client.New(w.Context(), cat.config(func(c *client.Config) { c.StartOffline = true }))
					require.NoError(w, err)
					defer restarted.Close()
					cat.Client = restarted
					clear, blinded = cat.listen(client.NamesClear), cat.listen(client.NamesBlinded)
				}
				var heard [2][]string
				var reading sync.WaitGroup
				reading.Go(func() { heard[0] = append(clear(), clear()...) })
				reading.Go(func() { heard[1] = append(blinded(), blinded()...) })
				time.Sleep(90 * time.Second)
				if remover.Err() != nil {
					remover.connect()
				}
				for _, names := range []client.Names{client.NamesClear, client.NamesBlinded} {
					_, err := remover.group().Topics(names).Publish(w.Context(), "talk", []byte("genuine"))
					assert.NoError(w, err)
				}
				reading.Wait()
				assert.Equal(w, []string{"genuine"}, heard[0], "under the clear name")
				assert.Equal(w, []string{"genuine"}, heard[1], "under the blinded name")
			})
		})
	}
}

// loseLetters closes the senders, so that they repeat nothing, and restarts the relay with only its logs and rosters.
func (w *world) loseLetters(senders ...*person) {
	for _, p := range senders {
		p.Close()
	}
	kept := newStore(w.T)
	for e := range w.store.all(w.T) {
		if e.To.Realm == relay.RealmLog {
			kept.Put(w.Context(), e, inbox.Quota{}, func(r inbox.Result) { require.NoError(w, r.Err) })
		}
	}
	w.restart(kept)
}

func TestIdentityIsEnough(t *testing.T) {
	testenv.Medium(t)
	for _, role := range []string{"owner", "member"} {
		t.Run(role, func(t *testing.T) {
			inWatchedWorld(t, func(w *watchedWorld) {
				cat, dan := w.member(), w.member()
				require.NoError(w, w.ann.say("first"))
				require.NoError(w, w.ann.group().Remove(w.Context(), dan.key()))
				require.NoError(w, w.ann.say("second"))
				settle()
				w.ann.Close()
				w.bob.Close()
				loser, other := w.ann, w.bob
				if role == "member" {
					loser, other = other, loser
				}

				loser.state = inbox.NewMemoryState(nil)
				loser.connect()
				settle() // only Cat is there to help
				loser.expectJoined()
				assert.Equal(w, []string{"first", "second"}, loser.history())

				other.connect()
				newcomer := w.member()
				require.NoError(w, w.ann.group().Remove(w.Context(), cat.key()))
				settle()
				w.expectGroup(true, w.bob, newcomer)
				assert.Subset(w, newcomer.history(), []string{"first", "second"})
			})
		})
	}
}

func TestInvitationOutlastsLetters(t *testing.T) {
	testenv.Medium(t)
	invite := func(w *watchedWorld) *person {
		cat := w.person()
		cat.Close()
		require.NoError(w, w.ann.group().Add(w.Context(), cat.key()))
		settle()
		return cat
	}
	t.Run("hosted", func(t *testing.T) {
		inWatchedWorld(t, func(w *watchedWorld) {
			require.NoError(w, w.ann.say("welcome"))
			cat := invite(w)
			w.pass(longAbsence, w.ann, w.bob)
			cat.connect()
			settle() // nobody else is online
			cat.expectJoined()
			assert.Equal(w, []string{"welcome"}, cat.history())
			w.ann.connect()
			w.expectGroup(true, w.bob.connect(), cat)
		})
	})
	t.Run("not hosted, the owner restarts", func(t *testing.T) {
		inWatchedWorld(t, func(w *watchedWorld) {
			cat := invite(w)
			w.pass(longAbsence, w.ann, w.bob)
			cat.connect()
			w.ann.connect()
			cat.awaitGroup()
			w.expectGroup(false, w.bob.connect(), cat)
		})
	})
	t.Run("not hosted, the owner stays online", func(t *testing.T) {
		inWatchedWorld(t, func(w *watchedWorld) {
			// A running relay wakes up every second, so weeks would take too long.
			w.limits.Dialects = map[string]relay.DialectLimits{"brep": {InboxTTL: 10 * time.Minute}}
			w.restart(w.store)
			cat := invite(w)
			time.Sleep(5 * time.Hour)
			cat.connect().awaitGroup()
			w.expectGroup(false, w.bob, cat)
		})
	})
}

func TestAddAfterLeave(t *testing.T) {
	testenv.Medium(t)
	// Each timing is set up before Bob leaves. Its results are called before and after Ann adds him.
	type timing func(w *watchedWorld) (before, after func())
	nothing := func() {}
	atOnce := func(*watchedWorld) (_, _ func()) { return nothing, nothing }
	afterRemoval := func(*watchedWorld) (_, _ func()) { return synctest.Wait, nothing }
	crossing := func(w *watchedWorld) (_, _ func()) {
		w.bob.network.Set(relaytest.Faults{Delay: 5 * time.Second}, relaytest.Faults{})
		return nothing, func() { w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{}) }
	}
	ownerOffline := func(w *watchedWorld) (_, _ func()) { return synctest.Wait, w.ann.unplug() }
	for name, c := range map[string]struct {
		hosted bool
		timing timing
	}{
		"hosted, at once":                        {true, atOnce},
		"hosted, after the removal":              {true, afterRemoval},
		"hosted, before the owner has heard":     {true, crossing},
		"not hosted, at once":                    {false, atOnce},
		"not hosted, after the removal":          {false, afterRemoval},
		"not hosted, before the owner has heard": {false, crossing},
		"not hosted, while the owner is offline": {false, ownerOffline},
	} {
		t.Run(name, func(t *testing.T) {
			inWatchedWorld(t, func(w *watchedWorld) {
				cat := w.member()
				if c.hosted {
					w.ann.open(nil)
				}
				settle()
				before, after := c.timing(w)
				ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
				defer cancel()
				require.NoError(w, w.bob.group().Leave(ctx))
				before()
				require.NoError(w, w.ann.group().Add(ctx, w.bob.key()))
				after()
				settle()
				w.expectGroup(c.hosted, w.bob, cat)
			})
		})
	}
}

func TestRemovalUnderWrongClock(t *testing.T) {
	for name, hosted := range map[string]bool{"hosted": true, "not hosted": false} {
		t.Run(name, func(t *testing.T) {
			inWatchedWorld(t, func(w *watchedWorld) {
				eve := w.member()
				if hosted {
					w.ann.open(nil)
				}
				settle()
				w.ann.Close()
				wrong, err := client.New(w.Context(), w.ann.config(func(c *client.Config) { c.Now = relaytest.SkewedClock(365 * day) }))
				require.NoError(w, err)
				defer wrong.Close()
				w.ann.Client = wrong
				// By this clock all cards have expired, so the removal may be unable to tell the members.
				w.Log("Remove:", w.ann.group().Remove(w.Context(), eve.key()))
				require.NotContains(w, w.ann.group().Members(), eve.key())
				epoch, _ := w.ann.group().Epoch()
				assert.LessOrEqual(w, int64(epoch), time.Now().Add(day).Unix())
				settle()

				w.ann.Close()
				require.NoError(w, w.ann.connect().group().Share(w.Context()))
				w.ann.open(nil)
				settle()
				w.expectGroup(true, w.bob)
				assert.Error(w, eve.say("from-a-removed-member"))
			})
		})
	}
}

func TestChangeCostsAMemberLittle(t *testing.T) {
	testenv.Long(t)
	const limit = 30_000
	size := 250
	if testenv.Quick() {
		size = 40 // whose whole key block also exceeds the limit
	}
	inWatchedWorld(t, func(w *watchedWorld) {
		admin := w.member()
		var others []crypto.PublicKey
		for range size - 2 {
			p := w.person() // which publishes a card
			p.Close()
			others = append(others, p.key())
		}
		require.NoError(w, w.ann.group().Add(w.Context(), others...))
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), admin.key()))
		live := w.follow(w.bob.open(nil))
		time.Sleep(time.Hour)

		var written []string
		for _, changer := range []struct {
			role string
			*person
		}{{"owner", w.ann}, {"admin", admin}} {
			log, newcomer := changer.open(nil), w.person()
			newcomer.Close()
			for _, change := range []struct {
				name    string
				apply   func(context.Context, ...crypto.PublicKey) error
				members int
			}{{"Add", changer.group().Add, size + 1}, {"Remove", changer.group().Remove, size}} {
				word := change.name + "-by-the-" + changer.role
				w.bob.downloaded.Store(0)
				require.NoError(w, change.apply(w.Context(), newcomer.key()))
				w.write(log, word)
				settle()
				written = append(written, word)
				w.followed(live, strings.Join(written, " "))
				assert.Len(w, w.bob.group().Members(), change.members, word)
				w.Log(word, w.bob.downloaded.Load(), "bytes")
				assert.LessOrEqual(w, w.bob.downloaded.Load(), int64(limit), word)
			}
		}
	})
}
