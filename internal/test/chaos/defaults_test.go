//go:build long || medium

package chaos

import (
	"bytes"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/ws"
)

var events = flag.Int("events", 150, "how many messages and faults TestChaosAtDefaults causes")

// TestChaosAtDefaults runs a relay and clients with default limits and timers, in simulated time.
// Links are slow, are suspended and break; clocks are wrong; each identity sends from two sessions;
// and clients restart, with or without their state. Every message arrives or its sender is told of
// a failure, and none arrives twice at a client that has kept its state.
func TestChaosAtDefaults(t *testing.T) {
	testenv.Long(t)
	seed := testenv.FreshSeed(t)
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(seed, 0))
		srv, overWS, overTCP := defaultRelay(t)
		log := &outcomes{arrived: map[string]int{}, revoked: map[[4]byte]bool{}, accepted: map[string][16]byte{}}
		var users []*user
		for i, kbits := range []int{64, 256, 2000, 8000} {
			u := &user{t: t, log: log, net: relaytest.NewNetwork(t, seed), store: inbox.NewMemoryState(nil), dir: t.TempDir()}
			link := relaytest.Faults{Delay: 300 * time.Millisecond, Bandwidth: kbits * 1000 / 8, Buffer: 1 << 20}
			u.net.Set(link, link)
			u.cfg = client.Config{
				Identity: testenv.Identity(t), Logger: slog.New(slog.DiscardHandler),
				Now:   relaytest.SkewedClock(time.Duration(random.IntN(61)-30) * time.Minute),
				Dial:  ws.Dialer("ws://relay.example", &ws.DialOptions{Dial: u.net.Dial(overWS.Dial)}),
				Trace: &client.Trace{Revoked: log.revoke},
			}
			if (seed+uint64(i))%2 == 0 {
				u.cfg.Dial = tcp.Dialer("relay.example:1", brepconn.Framing{}, &tcp.DialOptions{Dial: u.net.Dial(overTCP.Dial)})
				u.cfg.PingInterval = streamPing
			}
			u.restart()
			cfg := u.cfg
			cfg.Secondary = true
			u.secondary = connect(t, cfg)
			users = append(users, u)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(*events)*time.Minute+time.Hour)
		defer cancel()
		var sending sync.WaitGroup
		for n := range *events {
			time.Sleep(time.Duration(random.IntN(20_000)) * time.Millisecond)
			u, to := users[random.IntN(len(users))], users[random.IntN(len(users))]
			switch event := random.IntN(30); event {
			case 0, 1:
				time.AfterFunc(time.Duration(60+random.IntN(120))*time.Second, u.net.Suspend())
			case 2:
				u.net.Cut()
			case 3:
				u.restart()
			case 4, 5:
				u.store = inbox.NewMemoryState(nil)
				u.restart()
			default:
				from, size := u.primary, 100
				if random.IntN(2) == 0 {
					from = u.secondary
				}
				if event < 9 {
					size = 400_000
				}
				sending.Go(func() { log.send(ctx, t, from, to.cfg.Identity.Public(), fmt.Sprint(n), size, event == 6) })
			}
		}
		sending.Wait()
		time.Sleep(time.Hour)

		for _, u := range users {
			assert.NoError(t, u.primary.Err())
			assert.NoError(t, u.secondary.Err())
		}
		log.check(t)
		st := srv.Stats()
		assert.Equal(t, int64(st.Accepted), int64(st.Delivered+st.Expired+st.Dropped)+st.Held, "%+v", st)
	})
}

const streamPing = 30 * time.Second // as in sotto serve

func defaultRelay(t *testing.T) (srv *relay.Server, overWS, overTCP *relaytest.Listener) {
	srv = &relay.Server{Inbox: struct{ inbox.Store }{inbox.NewMemory(nil)}, Logger: slog.New(slog.DiscardHandler)}
	overWS, overTCP = relaytest.NewListener(), relaytest.NewListener()
	dialect := brep.Dialect{Identity: testenv.Identity(t), Durable: true} // this relay never dies
	web := &http.Server{Handler: ws.Handler(srv.Speak(dialect), nil)}
	dialect.PingInterval = streamPing
	go web.Serve(overWS)
	go srv.Serve(tcp.NewListener(overTCP, dialect.Framing(), nil), dialect)
	t.Cleanup(func() {
		_ = web.Close()
		_ = srv.Close()
		time.Sleep(time.Minute) // until closed connections have stopped lingering
	})
	return srv, overWS, overTCP
}

func connect(t *testing.T, cfg client.Config) *client.Client {
	cfg.StartOffline = true
	c, err := client.New(t.Context(), &cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A user is one identity with two sessions behind one link.
type user struct {
	t     *testing.T
	log   *outcomes
	net   *relaytest.Network
	cfg   client.Config
	store inbox.State
	dir   string

	primary, secondary *client.Client
	received           sync.Map // of {store, name}
}

// restart replaces the primary session with one on the current store.
func (u *user) restart() {
	if u.primary != nil {
		_ = u.primary.Close()
		synctest.Wait()
	}
	cfg := u.cfg
	cfg.Store = u.store
	arrive := func(name string) {
		_, twice := u.received.LoadOrStore([2]any{cfg.Store, name}, true)
		assert.False(u.t, twice, "message %s arrived twice", name)
		u.log.arrive(name)
	}
	cfg.Files = &client.FilePolicy{Accept: client.SaveTo(u.dir, client.SaveLimits{}), Event: func(e client.FileEvent) {
		if e.Path != "" {
			arrive(e.Name)
		}
	}}
	u.primary = connect(u.t, cfg)
	go u.primary.Handle(context.Background(), func(_ context.Context, l *client.Letter) error {
		arrive(l.Name)
		return nil
	})
}

// outcomes records what became of the messages, by name.
type outcomes struct {
	mu          sync.Mutex
	accepted    map[string][16]byte // sending reported success
	interrupted int                 // sending reported an error
	arrived     map[string]int
	revoked     map[[4]byte]bool // by the start of the ID, which a file's parts share
}

func (o *outcomes) send(ctx context.Context, t *testing.T, c *client.Client, to crypto.PublicKey, name string, size int, inParts bool) {
	var r client.Receipt
	var err error
	if data := make([]byte, size); inParts {
		sum := sha256.Sum256([]byte(name))
		r.ID = [16]byte(sum[:])
		_, err = c.SendOrStoreFile(ctx, to, client.FileSource{Name: name, Size: int64(size), Content: bytes.NewReader(data), Transfer: r.ID})
	} else {
		r, err = c.Send(ctx, to, client.File(name, data), client.Until(client.Stored))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		assert.ErrorIs(t, err, client.ErrClosed, "message %s: only a restart of the sender may interrupt it", name)
		o.interrupted++
		return
	}
	o.accepted[name] = r.ID
}

func (o *outcomes) arrive(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.arrived[name]++
}

func (o *outcomes) revoke(_ crypto.PublicKey, r client.Receipt, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.revoked[[4]byte(r.ID[:])] = true
}

func (o *outcomes) check(t *testing.T) {
	o.mu.Lock()
	defer o.mu.Unlock()
	failed := 0
	for name, id := range o.accepted {
		if o.arrived[name] == 0 {
			failed++
			assert.True(t, o.revoked[[4]byte(id[:])], "message %s (%x) was lost without a report", name, id)
		}
	}
	assert.Less(t, failed, len(o.accepted)/2)
	t.Logf("%d accepted, of which %d were later reported as failed; %d interrupted", len(o.accepted), failed, o.interrupted)
}
