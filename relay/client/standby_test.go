package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func standby(c *Config)    { c.Standby = true }
func shared(c *Config)     { c.SharedIdentity = true }
func groupsOnly(c *Config) { c.GroupsOnly = true }

// A site is one relay, or a cluster whose nodes are dialled in turn.
type site struct {
	t       *testing.T
	servers []*relay.Server
	dialect brep.Dialect
	dials   atomic.Int32
}

// atEachSite runs f with one relay and with a cluster. set, if not nil, configures each server.
func atEachSite(t *testing.T, set func(*relay.Server), f func(t *testing.T, s *site)) {
	for name, nodes := range map[string]int{"single": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, db := &site{t: t, dialect: brep.Dialect{Identity: testenv.NumberedIdentity(relaySeed)}}, clustertest.New()
				for range nodes {
					server := &relay.Server{Logger: slog.New(slog.DiscardHandler)}
					if nodes == 1 {
						server.Inbox = inbox.NewMemory(nil)
					} else {
						server.Cluster = db.Node()
					}
					if set != nil {
						set(server)
					}
					t.Cleanup(func() { _ = server.Close() })
					server.Speak(s.dialect) // which joins the cluster
					s.servers = append(s.servers, server)
				}
				synctest.Wait()
				f(t, s)
			})
		})
	}
}

func (s *site) dial(context.Context) (transport.Conn, error) {
	return s.servers[int(s.dials.Add(1))%len(s.servers)].Dial(s.dialect), nil
}

// tryDevice logs in a Client that has a Store of its own.
func (s *site) tryDevice(id *crypto.Identity, options ...func(*Config)) (*Client, error) {
	cfg := &Config{Identity: id, Dial: s.dial, Store: inbox.NewMemoryState(nil), AcceptUnsealed: true, Logger: slog.New(slog.DiscardHandler)}
	allOf(options...)(cfg)
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	c, err := New(ctx, cfg)
	if err == nil {
		s.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func (s *site) device(id *crypto.Identity, options ...func(*Config)) *Client {
	s.t.Helper()
	c, err := s.tryDevice(id, options...)
	require.NoError(s.t, err)
	return c
}

// requireRoles checks which Clients are primary once everything has settled, and that none has ended.
func requireRoles(t *testing.T, want []bool, clients ...*Client) {
	t.Helper()
	time.Sleep(time.Second)
	var got []bool
	for _, c := range clients {
		require.NoError(t, c.Err())
		got = append(got, c.IsPrimary())
	}
	require.Equal(t, want, got)
}

func TestStandbyRoles(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice, bob := testenv.NumberedIdentity(1), s.device(testenv.NumberedIdentity(2))
		told := make(chan bool, 10)
		phone := s.device(alice, shared, func(c *Config) { c.Trace = &Trace{Primary: func(is bool) { told <- is }} })
		require.True(t, phone.IsPrimary())
		laptop := s.device(alice, shared)
		require.False(t, laptop.IsPrimary())
		reaches := func(c *Client, text string) {
			t.Helper()
			send(t, bob, alice, text)
			require.Equal(t, text, next(t, c).Text())
			synctest.Wait()
		}
		reaches(phone, "one")

		send(t, bob, alice, "unread")
		synctest.Wait()
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		require.True(t, laptop.IsPrimary())
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		require.Equal(t, "unread", next(t, laptop).Text())
		synctest.Wait()
		none(t, phone)

		send(t, bob, alice, "also unread")
		ordinary := s.device(alice, func(c *Config) { c.Store = nil })
		requireRoles(t, []bool{false, false, true}, phone, laptop, ordinary)
		require.Equal(t, "also unread", next(t, ordinary).Text())
		require.True(t, isRefused(phone.ClaimPrimary(t.Context()), frame.CodeDenied))
		require.NoError(t, ordinary.ClaimPrimary(t.Context()))

		require.NoError(t, ordinary.Close())
		requireRoles(t, []bool{false, true}, phone, laptop)
		reaches(laptop, "two")
		require.NoError(t, laptop.Close())
		requireRoles(t, []bool{true}, phone)
		reaches(phone, "three")

		require.EqualValues(t, 4, s.dials.Load(), "nobody has logged in twice")
		require.Equal(t, []bool{true, false, true}, []bool{<-told, <-told, <-told})
		require.Empty(t, told)
		require.ErrorContains(t, s.device(alice, secondary).ClaimPrimary(t.Context()), "Config.Standby")
	})
}

// The role moves while letters arrive and are read. Each device may repeat what the other was handling.
func TestRoleChangesKeepLetters(t *testing.T) {
	testenv.Medium(t)
	unlimited := func(s *relay.Server) { s.Limits.TakeoverBurst = 1000 }
	atEachSite(t, unlimited, func(t *testing.T, s *site) {
		seed := testenv.FreshSeed(t)
		random, letters := rand.New(rand.NewPCG(seed, 0)), few(2400)
		alice, bob := testenv.NumberedIdentity(1), s.device(testenv.NumberedIdentity(2))
		devices := []*Client{s.device(alice, shared), s.device(alice, shared)}

		var mu sync.Mutex
		read := 0
		for _, d := range devices {
			go d.Handle(t.Context(), func(_ context.Context, l *Letter) error {
				mu.Lock()
				n, _ := strconv.Atoi(l.Text())
				assert.LessOrEqual(t, n, read, "a letter was passed over")
				read = max(read, n+1)
				mu.Unlock()
				time.Sleep(time.Millisecond)
				if n%200 == 0 {
					time.Sleep(15 * time.Second) // so that the relay stores copies of the window
				}
				return nil
			})
		}
		for i := range letters {
			send(t, bob, alice, strconv.Itoa(i), NoWait(), Signed())
			if random.IntN(40) == 0 {
				time.Sleep([]time.Duration{0, 20 * time.Millisecond, 12 * time.Second}[random.IntN(3)])
				require.NoError(t, devices[random.IntN(2)].ClaimPrimary(t.Context()))
			}
		}
		time.Sleep(5 * time.Minute)
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, letters, read)
		require.EqualValues(t, 3, s.dials.Load())
		var held int64
		for _, server := range s.servers {
			stats := server.Stats()
			held += stats.Held + stats.Shared
		}
		require.Zero(t, held)
	})
}

// A letter that comes again while its handler still runs must not be acknowledged before that has succeeded.
func TestRoleReturnsDuringAHandler(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice := testenv.NumberedIdentity(1)
		phone, laptop := s.device(alice, shared), s.device(alice, shared)
		send(t, s.device(testenv.NumberedIdentity(2)), alice, "keep me")
		failed := errors.New("failed")
		require.Equal(t, failed, phone.Handle(t.Context(), func(_ context.Context, l *Letter) error {
			if l.Attempt == 1 { // the first attempt loses the role, so its error leaves the letter at the relay
				require.NoError(t, laptop.ClaimPrimary(t.Context()))
				require.NoError(t, phone.ClaimPrimary(t.Context()))
				time.Sleep(time.Second)
			}
			return failed
		}))
		require.NoError(t, phone.Close())
		require.Equal(t, "keep me", next(t, laptop).Text())
	})
}

func TestRoleIsTakenFromAFrozenSession(t *testing.T) {
	testenv.Medium(t)
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice, bob := testenv.NumberedIdentity(1), s.device(testenv.NumberedIdentity(2))
		frozen := s.login(alice, true) // never reads
		defer frozen.Close()
		laptop := s.device(alice, shared)
		const letters = 30
		for i := range letters {
			_, err := bob.Send(t.Context(), alice.Public(), Raw(append(make([]byte, 200_000), byte(i))), NoWait(), Signed())
			require.NoError(t, err)
		}
		synctest.Wait()
		start := time.Now()
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		for i := range letters {
			require.EqualValues(t, i, next(t, laptop).Data[200_000])
		}
		require.Less(t, time.Since(start), 3*time.Second)
	})
}

// login opens a bare session, which is cheaper than a Client.
func (s *site) login(id *crypto.Identity, isStandby bool) *brepclient.Client {
	conn, _ := s.dial(s.t.Context())
	c, err := brepclient.Connect(s.t.Context(), conn, &brepclient.ClientOptions{Identity: id, Secondary: isStandby, Standby: isStandby})
	assert.NoError(s.t, err)
	return c
}

// A racer is a session that follows its role.
type racer struct {
	*brepclient.Client
	primary, ended atomic.Bool
}

func (r *racer) run(s *site, id *crypto.Identity, isStandby bool) {
	r.Client = s.login(id, isStandby)
	r.primary.Store(!isStandby)
	for r.Client != nil {
		f, err := r.Receive()
		isPrimary, ok := role.ParseNotice(f.Payload)
		if err != nil || !ok {
			break
		}
		r.primary.Store(isPrimary)
	}
	r.ended.Store(true)
}

func TestStandbyRaces(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		races := 1500 // of which 1,000 have an ordinary primary session
		if testenv.Quick() {
			races = 60
		}
		alice := testenv.NumberedIdentity(1)
		holders := func(racers []racer) (indexes []int) {
			synctest.Wait()
			for i := range racers {
				require.False(t, racers[i].ended.Load())
				if racers[i].primary.Load() {
					indexes = append(indexes, i)
				}
			}
			return indexes
		}
		for race := range races {
			racers, onlyStandby := make([]racer, 4), race%3 == 0
			for i := range racers {
				i = (i + race) % len(racers)
				go racers[i].run(s, alice, i > 0 || onlyStandby)
			}
			if onlyStandby {
				require.Len(t, holders(racers), 1)
			} else {
				require.Equal(t, []int{0}, holders(racers))
			}
			_ = racers[0].Close()
			require.Len(t, holders(racers[1:]), 1)
			for i := range racers {
				_ = racers[i].Close()
			}
			time.Sleep(time.Second) // for the limit on new connections
		}
	})
}

func TestClaimsRace(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice := testenv.NumberedIdentity(1)
		devices := []*Client{s.device(alice, shared), s.device(alice, shared), s.device(alice, shared)}
		for range few(200) {
			var claims sync.WaitGroup
			for _, d := range devices {
				claims.Go(func() {
					err := d.ClaimPrimary(t.Context())
					assert.True(t, err == nil || isRefused(err, frame.CodeDenied), err)
				})
			}
			claims.Wait()
			time.Sleep(6 * time.Second)
			roles := []bool{devices[0].IsPrimary(), devices[1].IsPrimary(), devices[2].IsPrimary()}
			require.ElementsMatch(t, []bool{true, false, false}, roles)
		}
		var err error
		for i := 0; i < 20 && err == nil; i++ {
			err = devices[i%2].ClaimPrimary(t.Context())
		}
		require.True(t, isRefused(err, frame.CodeOverloaded), err)
	})
}

func TestStandbyTakesOverFromAFailedNode(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		if len(s.servers) == 1 {
			return
		}
		alice := testenv.NumberedIdentity(1)
		holder, other := s.login(alice, true), s.device(alice, shared)
		defer holder.Close()
		require.False(t, other.IsPrimary())
		require.NoError(t, s.servers[1].Close())
		requireRoles(t, []bool{true}, other)
	})
}

func TestGroupsOnlyYields(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice := testenv.NumberedIdentity(1)
		job := s.device(alice, standby, groupsOnly)
		require.True(t, job.IsPrimary())
		send(t, s.device(testenv.NumberedIdentity(2)), alice, "not for the job")
		require.NoError(t, job.SyncGroups(t.Context()))
		none(t, job)

		phone := s.device(alice, shared)
		require.True(t, phone.IsPrimary())
		require.Equal(t, "not for the job", next(t, phone).Text())
		require.True(t, isRefused(job.ClaimPrimary(t.Context()), frame.CodeDenied))

		laptop, later := s.device(alice, shared), s.device(alice, standby, groupsOnly)
		require.NoError(t, phone.Close())
		requireRoles(t, []bool{false, true, false}, job, laptop, later)
		before := laptop.Stats()
		require.NoError(t, job.SyncGroups(t.Context()))
		require.Equal(t, before, laptop.Stats())
		require.NoError(t, laptop.Close())
		requireRoles(t, []bool{false, true}, job, later)
	})
}

func TestStandbyGetsItsReceiptsInEitherRole(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice, bobID := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		phone, laptop, bob := s.device(alice, shared), s.device(alice, shared), s.device(bobID)
		var sends sync.WaitGroup
		for _, d := range []*Client{phone, laptop} {
			sends.Go(func() { assert.Equal(t, Read, send(t, d, bobID, "hi", Until(Read)).Status) })
		}
		synctest.Wait()
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		next(t, bob)
		next(t, bob)
		sends.Wait()
	})
}

func TestStandbySendsFileAcrossRoleChanges(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		alice, data := testenv.NumberedIdentity(1), content(20*part)
		devices := []*Client{r.client(alice, allOf(shared, emptyStore)), r.client(alice, allOf(shared, emptyStore))}
		var claimant atomic.Pointer[Client]
		b := r.receiver(testenv.NumberedIdentity(2), func(b *fileReceiver) {
			save := b.policy.Accept
			b.policy.Accept = func(ctx context.Context, o FileOffer) (string, error) {
				assert.NoError(t, claimant.Load().ClaimPrimary(ctx))
				return save(ctx, o)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i, name := range []string{"losing", "gaining"} {
			claimant.Store(devices[1-i])
			require.NoError(t, devices[0].SendFile(ctx, b.id.Public(), source(name, data)))
			b.has(name, data)
		}
	})
}

// closedWith reports whether the relay ended a session with the given code.
func closedWith(err error, code frame.Code) bool {
	re, ok := errors.AsType[*brepconn.RelayError](err)
	return ok && re.Code == code
}

func TestStandbyIsSubjectToTheRelaysRules(t *testing.T) {
	private := func(s *relay.Server) {
		s.Authenticate = func(_ context.Context, c relay.Credentials) (relay.Permit, error) {
			if c.Address == relay.KeyAddress(testenv.NumberedIdentity(3).Public()) {
				return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied}
			}
			return relay.Permit{}, nil
		}
	}
	atEachSite(t, private, func(t *testing.T, s *site) {
		_, err := s.tryDevice(testenv.NumberedIdentity(3), standby)
		require.True(t, closedWith(err, frame.CodeDenied), err)

		alice := testenv.NumberedIdentity(1)
		phone := s.device(alice, shared)
		for range 63 {
			defer s.login(alice, true).Close()
		}
		_, err = s.tryDevice(alice, standby)
		require.ErrorContains(t, err, "too many sessions")
		requireRoles(t, []bool{false, true}, phone, s.device(alice))

		_, err = s.servers[0].Ban(t.Context(), relay.Ban{Address: relay.KeyAddress(alice.Public())})
		require.NoError(t, err)
		s.servers[0].Kick(relay.Match{Address: relay.KeyAddress(alice.Public())}, &relay.Refusal{Code: relay.CodeDenied})
		time.Sleep(time.Second)
		require.True(t, closedWith(phone.Err(), frame.CodeDenied), phone.Err())
		_, err = s.tryDevice(alice, standby)
		require.True(t, closedWith(err, frame.CodeDenied), err)
	})
}

func TestSecondaryExcludesStandby(t *testing.T) {
	_, err := New(t.Context(), &Config{Identity: testenv.NumberedIdentity(1), Dial: newRig(t).dial, Secondary: true, Standby: true})
	require.ErrorContains(t, err, "either Config.Secondary or Config.Standby")
}

func derivedCard(t testing.TB, id *crypto.Identity) *crypto.Card {
	card, _ := testKeyring(t, id).Current()
	return card
}

func cardAtRelay(t testing.TB, c *Client) *crypto.Card {
	t.Helper()
	encoded, err := c.directory.GetCard(t.Context(), c.Key())
	require.NoError(t, err)
	card, err := crypto.ParseCard(encoded)
	require.NoError(t, err)
	return card
}

func TestSharedIdentityOpensStoredCards(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		alice, bob := testenv.NumberedIdentity(1), s.device(testenv.NumberedIdentity(2))
		state := inbox.NewMemoryState(nil)
		sameStore := func(c *Config) { c.Store = state }
		require.NoError(t, s.device(alice, sameStore).Close())
		send(t, bob, alice, "to random keys")

		phone, laptop := s.device(alice, shared, sameStore), s.device(alice, shared)
		require.Equal(t, "to random keys", next(t, phone).Text())
		synctest.Wait()
		send(t, s.device(testenv.NumberedIdentity(3)), alice, "to derived keys")
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		require.Equal(t, "to derived keys", next(t, laptop).Text())
		require.Zero(t, laptop.Stats().Dropped)
	})
}

// A readOnlyState fails the test at any write.
type readOnlyState struct {
	inbox.State
	t *testing.T
}

func (s readOnlyState) Put(_ context.Context, bucket, _ string, _ []byte) error {
	s.t.Errorf("a write to %q", bucket)
	return nil
}

func TestJobsKeepACardValid(t *testing.T) {
	testenv.Long(t)
	jobs := map[string]func(*Config){"secondary": secondary, "groups only": groupsOnly, "standby": allOf(standby, groupsOnly)}
	for name, job := range jobs {
		for _, hasStore := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", store ", hasStore), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t)
					r.state = inbox.NewMemoryState(nil)
					r.start()
					alice := testenv.NumberedIdentity(1)
					owner := r.client(alice, emptyStore)
					random := cardAtRelay(t, owner)
					require.NoError(t, owner.Close())
					c := r.client(alice, allOf(job, func(c *Config) {
						if hasStore {
							c.Store = readOnlyState{inbox.NewMemoryState(nil), t}
						}
					}))
					for range 12 {
						r.skip(31 * 24 * time.Hour)
						card := cardAtRelay(t, c)
						if random.ValidAt(time.Now()) {
							require.Equal(t, random.Bytes(), card.Bytes())
						} else {
							require.Equal(t, derivedCard(t, alice).NotAfter(), card.NotAfter())
						}
					}
				})
			})
		}
	}
}

func TestGroupsOnlySessionIsNotSentOtherLetters(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.Close())
		stranger := r.client(testenv.NumberedIdentity(9), nil)
		for range 3 {
			send(t, stranger, owner.id, "spam", Until(Stored))
		}
		newcomer := owner.ask(t, 2, link)

		var fromStranger atomic.Int32
		owner.set = allOf(standby, groupsOnly, filterIncoming(func(f *frame.Brep) bool {
			if f.Sender == stranger.Key() {
				fromStranger.Add(1)
			}
			return true
		}))
		owner.start()
		require.NoError(t, newcomer.outcome(t))
		require.Zero(t, fromStranger.Load())

		owner.set = allOf()
		owner.start()
		require.Equal(t, "spam", string(next(t, owner.Client).Data))
	})
}

// A lingeringConn ends for the client without the relay noticing, as when a phone changes its network.
type lingeringConn struct {
	transport.Conn
	isDead *atomic.Bool
}

func (c lingeringConn) Read() (transport.Kind, []byte, error) {
	kind, b, err := c.Conn.Read()
	if c.isDead.Load() {
		return 0, nil, io.ErrUnexpectedEOF
	}
	return kind, b, err
}

func (c lingeringConn) Close(uint16, string) error { return nil }

func TestRoleIsReclaimedFromADeadConnection(t *testing.T) {
	atEachSite(t, nil, func(t *testing.T, s *site) {
		id := testenv.NumberedIdentity(1)
		var isDead, isDialled atomic.Bool
		phone := s.device(id, shared, func(c *Config) {
			c.Dial = func(ctx context.Context) (transport.Conn, error) {
				conn, err := s.dial(ctx)
				if !isDialled.Swap(true) {
					conn = lingeringConn{conn, &isDead}
				}
				return conn, err
			}
		})
		friend := s.device(testenv.NumberedIdentity(2))
		isDead.Store(true)
		send(t, friend, id, "hello", NoWait())
		time.Sleep(3 * time.Second) // the relay waits for the dead connection to acknowledge the letter
		requireRoles(t, []bool{true}, phone)
		require.Equal(t, "hello", string(next(t, phone).Data))
	})
}

func TestClaimEndsWithItsConnection(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		id := testenv.NumberedIdentity(1)
		var changes atomic.Int64
		r.client(id, func(c *Config) {
			shared(c)
			c.Trace = &Trace{Primary: func(bool) { changes.Add(1) }}
		})
		send(t, r.client(testenv.NumberedIdentity(2), nil), id, "keeps the claim waiting")
		before := time.Now()
		time.Sleep(time.Second)
		go r.client(id, shared).ClaimPrimary(t.Context())
		synctest.Wait()
		require.Equal(t, 1, r.server.KickFunc(func(s relay.SessionInfo) bool { return s.Opened.After(before) }, nil))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, changes.Load(), "the holder has kept the role")
	})
}

func TestClaimRepeatsNoLetterThatIsBeingHandled(t *testing.T) {
	testenv.Medium(t)
	atEachSite(t, nil, func(t *testing.T, s *site) {
		const letters = 100
		id := testenv.NumberedIdentity(1)
		received := make(chan string, 2*letters)
		var devices []*Client
		for range 2 {
			c, err := s.tryDevice(id, shared)
			require.NoError(t, err)
			devices = append(devices, c)
			go func() {
				for m, err := range c.Messages(t.Context()) {
					if err != nil {
						return
					}
					received <- string(m.Data)
					time.Sleep(40 * time.Millisecond)
				}
			}()
		}
		friend, err := s.tryDevice(testenv.NumberedIdentity(2))
		require.NoError(t, err)
		var claims sync.WaitGroup
		claims.Go(func() {
			for turn := range 8 {
				time.Sleep(333 * time.Millisecond)
				assert.NoError(t, devices[(turn+1)%2].ClaimPrimary(t.Context()))
			}
		})
		var sent []string
		for i := range letters {
			sent = append(sent, strconv.Itoa(i))
			_, err = friend.Send(t.Context(), id.Public(), Text(sent[i]), NoWait())
			require.NoError(t, err)
			time.Sleep(35 * time.Millisecond)
		}
		claims.Wait()
		time.Sleep(time.Minute)
		var got []string
		for len(received) > 0 {
			got = append(got, <-received)
		}
		require.Equal(t, sent, got)
	})
}
