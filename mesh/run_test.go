package mesh

import (
	"context"
	"io"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// errorLog collects the messages that are logged at the error level.
type errorLog struct {
	slog.Handler
	mu       sync.Mutex
	messages []string
}

func newErrorLog() *errorLog { return &errorLog{Handler: slog.DiscardHandler} }

func (*errorLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelError }

func (l *errorLog) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, r.Message)
	return nil
}

func (l *errorLog) afterAnHour() []string {
	time.Sleep(time.Hour)
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.messages)
}

// unstarted returns a relay that serves clients, and whose Mesh has not been run.
func (w *world) unstarted(log *errorLog, state inbox.State) *node {
	n := &node{w: w, name: "a", id: relayID(w.t, "a"), net: pipe.Listen(), cancel: func() {}}
	n.mesh = New(&Config{Identity: n.id, Admission: Open{}, State: state, Logger: slog.New(log)})
	n.srv = &relay.Server{Inbox: inbox.NewMemory(nil), Mesh: n.mesh, Logger: slog.New(slog.DiscardHandler)}
	n.wg.Go(func() { _ = n.srv.Serve(n.net, brep.Dialect{Identity: n.id, Mesh: n.mesh}) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes[addressFor(n.name)] = n
	return n
}

func TestForgottenRunIsLogged(t *testing.T) {
	for name, use := range map[string]func(*world, *node){
		"login": func(w *world, a *node) { a.login(testenv.NumberedIdentity(1)) },
		"link":  func(w *world, _ *node) { w.start("b", "a").stop() },
		"message": func(w *world, a *node) {
			m := relay.Message{To: locate.AddressOf(key(1)), From: locate.AddressOf(key(2))}
			assert.False(w.t, a.mesh.Forward(&relay.Forwarded{Message: m}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				log := newErrorLog()
				a := w.unstarted(log, nil)
				assert.Zero(t, a.mesh.Stats())
				assert.Empty(t, log.afterAnHour(), "it has not been used")
				use(w, a)
				require.Len(t, log.afterAnHour(), 1)
				use(w, a)
				messages := log.afterAnHour()
				require.Len(t, messages, 1)
				assert.Contains(t, messages[0], "call Mesh.Run")
			})
		})
	}
}

func TestLateRunIsNotLogged(t *testing.T) {
	for _, run := range []bool{true, false} {
		bubble(t, func(t *testing.T, w *world) {
			log := newErrorLog()
			a := w.unstarted(log, nil)
			a.login(testenv.NumberedIdentity(1))
			time.Sleep(runGrace - time.Second)
			if run {
				a.wg.Go(func() { assert.NoError(t, a.mesh.Run(context.Background(), a.srv)) })
			} else {
				a.stop()
			}
			assert.Empty(t, log.afterAnHour())
		})
	}
}

type unreadableState struct{ inbox.State }

func (unreadableState) Range(context.Context, string, string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, io.ErrUnexpectedEOF) }
}

func TestFailedRunIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		log := newErrorLog()
		a := w.unstarted(log, unreadableState{})
		require.ErrorIs(t, a.mesh.Run(t.Context(), a.srv), io.ErrUnexpectedEOF)
		a.login(testenv.NumberedIdentity(1))
		messages := log.afterAnHour()
		require.Len(t, messages, 1)
		assert.Contains(t, messages[0], "state store cannot be read")
	})
}

// A lateState cannot be read before a time.
type lateState struct {
	inbox.State
	ready time.Time
}

func (s lateState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	if time.Now().Before(s.ready) {
		return unreadableState{}.Range(ctx, bucket, from)
	}
	return s.State.Range(ctx, bucket, from)
}

func TestRunWaitsForTheState(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.unstarted(newErrorLog(), lateState{inbox.NewMemoryState(nil), time.Now().Add(5 * time.Second)})
		a.wg.Go(func() { assert.NoError(t, a.mesh.Run(context.Background(), a.srv)) })
		time.Sleep(time.Minute)
		require.True(t, a.mesh.ifRunning(func(*parts, time.Time) {}))
	})
}

// A Mesh that is not running answers lookups at once, so it leaves no goroutine behind.
func TestLookupsWithoutRun(t *testing.T) {
	m := New(&Config{Identity: testenv.NumberedIdentity(1)})
	m.Stop()
	answers := 0
	local := brepstore.CardRecord{Legacy: true}
	card := func(r brepstore.CardRecord) { assert.Equal(t, local, r); answers++ }
	m.FindCard(key(1), local, card)
	m.ShareCard(key(1), local, card)
	m.Find(key(1), func(at *crypto.PublicKey) { assert.Nil(t, at); answers++ })
	assert.Equal(t, 3, answers)
}

// What a relay tells others about its durability comes from its inbox, if that can say.
func TestDurableIsDerived(t *testing.T) {
	type silent struct{ inbox.Store }
	for name, c := range map[string]struct {
		store            inbox.Store
		configured, want bool
	}{
		"memory":                {inbox.NewMemory(nil), true, false},
		"durable store":         {pretender{inbox.NewMemory(nil), true}, false, true},
		"silent store, claimed": {silent{inbox.NewMemory(nil)}, true, true},
		"silent store":          {silent{inbox.NewMemory(nil)}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				b := w.start("b", "") // durable
				a := &node{w: w, name: "a", id: relayID(t, "a")}
				m := New(&Config{
					Identity: a.id, Dial: a.dial, Peers: []Peer{{Address: addressFor("b")}},
					Durable: c.configured, Logger: slog.New(slog.DiscardHandler),
				})
				srv := &relay.Server{
					Inbox: c.store, State: inbox.NewMemoryState(nil), Mesh: m, Logger: slog.New(slog.DiscardHandler),
				}
				a.wg.Go(func() { assert.NoError(t, m.Run(context.Background(), srv)) })
				defer a.wg.Wait()
				defer srv.Close()
				settle()
				b.mesh.exec.Lock()
				defer b.mesh.exec.Unlock()
				l := b.parts().net.Link(a.id.Public())
				require.NotNil(t, l)
				assert.Equal(t, c.want, l.AsDurable)
			})
		})
	}
}

func TestDisagreeingDialectIsLogged(t *testing.T) {
	for name, change := range map[string]func(*brep.Dialect){
		"Identity":   func(d *brep.Dialect) { d.Identity = testenv.NumberedIdentity(9) },
		"SealedOnly": func(d *brep.Dialect) { d.SealedOnly = true },
		"Advertise":  func(d *brep.Dialect) { d.Advertise = "wss://other.example" },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				log := newErrorLog()
				a := w.unstarted(log, nil)
				a.mesh.cfg.Advertise = "wss://a.example"
				dialect := brep.Dialect{Identity: a.id, Mesh: a.mesh, Advertise: a.mesh.cfg.Advertise}
				a.srv.Dial(dialect)
				assert.Empty(t, log.afterAnHour())
				change(&dialect)
				a.srv.Dial(dialect)
				a.srv.Dial(dialect)
				messages := log.afterAnHour()
				require.Len(t, messages, 1)
				assert.Contains(t, messages[0], "disagree")
			})
		})
	}
}
