//go:build long || medium

package sweep

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/cardflag"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/pushcount"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
)

// patience is how long anything may take, including the two minutes after which a client gives up an overtaken letter.
const patience = 3 * time.Minute

var relayIdentity = testenv.NumberedIdentity(1)

// A world is a private relay and its users, in a synctest bubble.
type world struct {
	promises
	t        *testing.T
	faults   *injector
	log      *slog.Logger
	database faulty.Database
	accounts *accounts
	node     atomic.Pointer[node.Node] // nil while the relay is down
	pushes   atomic.Int64
	people   []*person
	conns    sync.Map // the clients' ends, as keys
}

func newWorld(t *testing.T, in *injector) *world {
	w := &world{
		t: t, faults: in, log: slog.New(slog.DiscardHandler), database: faulty.NewDatabase(in), accounts: &accounts{in: in},
	}
	if *only != "" && testing.Verbose() && in.fault.mode != faulty.Works {
		w.log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	t.Cleanup(func() {
		for _, p := range w.people {
			p.stop()
		}
		w.stopRelay()
	})
	return w
}

func (w *world) startRelay() {
	w.node.Store(get(w, "start the relay", func(context.Context) (*node.Node, error) {
		return node.New(node.Config{
			Identity: relayIdentity, Store: w.database, Access: w.accounts, Guests: true, Policy: newPolicy(w.faults),
			Push: pushcount.New(w.t, relayIdentity, &w.pushes), Logger: w.log.With("who", "relay"),
		})
	}))
}

func (w *world) stopRelay() {
	if n := w.node.Swap(nil); n != nil {
		w.check(n.Close() == nil, "the relay has not closed cleanly")
	}
}

func (w *world) dial(ctx context.Context) (transport.Conn, error) {
	n := w.node.Load()
	if n == nil {
		return nil, net.ErrClosed
	}
	conn, err := n.Dialer("brep")(ctx)
	if err == nil {
		w.conns.Store(conn, nil)
	}
	return conn, err
}

func (w *world) cutConnections() {
	for conn := range w.conns.Range {
		_ = conn.(transport.Conn).Close(transport.CloseNormal, "")
	}
}

func (w *world) check(ok bool, format string, args ...any) {
	w.t.Helper()
	if !ok {
		w.t.Errorf(format, args...)
	}
}

// isPassing reports whether an error tells an application that it may repeat its call.
func isPassing(err error) bool {
	return errors.Is(err, faulty.ErrInjected) || isRefusal(err, frame.CodeInternal) || isRefusal(err, frame.CodeOverloaded)
}

func isRefusal(err error, code frame.Code) bool {
	var refused *client.RefusedError
	var ended *brepconn.RelayError
	return errors.As(err, &refused) && refused.Code == code || errors.As(err, &ended) && ended.Code == code
}

// try makes a call, and repeats it after a passing failure.
func (w *world) try(call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	for {
		err := call(ctx)
		if !isPassing(err) || ctx.Err() != nil {
			return err
		}
		w.log.Info("repeating a call", "err", err)
		time.Sleep(2 * time.Second)
	}
}

// do is try for a call that must succeed.
func (w *world) do(what string, call func(context.Context) error) {
	w.t.Helper()
	w.log.Info(what)
	if err := w.try(call); err != nil {
		w.t.Fatalf("cannot %s: %v", what, err)
	}
}

// get is do for a call with a result.
func get[T any](w *world, what string, call func(context.Context) (T, error)) (result T) {
	w.t.Helper()
	w.do(what, func(ctx context.Context) (err error) {
		result, err = call(ctx)
		return err
	})
	return result
}

// await waits for something that must happen without the application's help.
func (w *world) await(what string, happened func() bool) {
	w.t.Helper()
	for start := time.Now(); !happened(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > patience {
			w.t.Fatalf("waited in vain until %s; broken promises: %v", what, w.broken(w.faults.overtaken()))
		}
	}
}

// awaitArrival waits until all promises so far have been kept.
func (w *world) awaitArrival() {
	w.t.Helper()
	w.await("everything has arrived", func() bool { return len(w.broken(w.faults.overtaken())) == 0 })
}

// A person is an identity on one device.
type person struct {
	*client.Client // nil while the program is not running

	world    *world
	name     string
	identity *crypto.Identity
	token    string
	store    inbox.State // may be nil

	fetchesFiles bool // the flag beside its card
	isWorker     bool // of a pool

	lastSuite atomic.Value // of the letters that have been read

	running context.Context // of the readers
	cancel  context.CancelFunc
	readers sync.WaitGroup
}

// newPerson returns somebody who has a token and no store.
func (w *world) newPerson(name string) *person {
	seed := sha256.Sum256([]byte(name))
	identity, _ := crypto.IdentityFromSeed(seed[:]) // the length is right
	p := &person{world: w, name: name, identity: identity, token: name}
	w.people = append(w.people, p)
	return p
}

func (p *person) withStore() *person {
	p.store = faulty.NewState(p.world.faults, p.name)
	return p
}

func (p *person) key() crypto.PublicKey { return p.identity.Public() }

func (p *person) login(ctx context.Context) (*client.Client, error) {
	w := p.world
	report := func(_ crypto.PublicKey, r client.Receipt, err error) {
		if err != nil {
			w.failed.Store(r.ID, err)
		}
	}
	dial := w.dial
	if p.fetchesFiles {
		dial = cardflag.Dial(dial)
	}
	return client.New(ctx, &client.Config{
		Identity: p.identity, Dial: dial, Token: p.token, Store: p.store, Visible: true, SealedOnly: true, Pool: p.isWorker,
		AcceptGroup: func(context.Context, client.Invitation) bool { return true },
		Logger:      w.log.With("who", p.name),
		Trace:       &client.Trace{Settled: report, Revoked: report},
	})
}

func (p *person) start() {
	p.Client = get(p.world, "log in as "+p.name, p.login)
	p.running, p.cancel = context.WithCancel(p.world.t.Context())
}

func (p *person) stop() {
	if p.Client == nil {
		return
	}
	p.cancel()
	p.readers.Wait()
	_ = p.Close()
	p.Client = nil
}

// connect logs in without a Client, which is far cheaper.
func (p *person) connect(ctx context.Context) (*brepclient.Client, error) {
	conn, err := p.world.dial(ctx)
	if err != nil {
		return nil, err
	}
	return brepclient.Connect(ctx, conn, &brepclient.ClientOptions{Identity: p.identity, Token: p.token})
}

// checkLockedOut checks that the relay refuses the person for good.
func (p *person) checkLockedOut() {
	err := p.world.try(func(ctx context.Context) error {
		c, err := p.connect(ctx)
		if err == nil {
			_ = c.Close()
		}
		return err
	})
	var refusal *brepconn.RelayError
	p.world.check(errors.As(err, &refusal) && refusal.Final(), "the login of %s must be refused, but got error %v", p.name, err)
}

// follow starts a reader, which must run until the person stops.
func follow[T any](p *person, what string, read func(context.Context) iter.Seq2[T, error], handle func(T)) {
	p.readers.Go(func() {
		var last error
		for item, err := range read(p.running) {
			last = err
			if err == nil {
				handle(item)
			}
		}
		p.world.check(p.running.Err() != nil, "%s's reader of %s has ended: %v", p.name, what, last)
	})
}

func (p *person) lettersFrom(sender crypto.PublicKey) *stream {
	return p.world.stream(fmt.Sprintf("letters from %x to %s", sender[:6], p.name))
}

func (p *person) readLetters() {
	follow(p, "letters", p.Messages, func(l *client.Letter) {
		p.lastSuite.Store(l.Suite)
		p.lettersFrom(l.From).receive(l.Text())
	})
}

// write sends n letters. It repeats only a call that returns an error.
func (p *person) write(to *person, n int, options ...client.SendOption) {
	s := to.lettersFrom(p.key())
	p.world.send("send a letter", s, n, func(ctx context.Context, text string) error {
		receipt, err := p.Send(ctx, to.key(), client.Text(text), options...)
		if err == nil {
			p.world.messages.Store(receipt.ID, message{s, text})
		}
		return err
	})
}

// send has call accept n texts for a stream.
func (w *world) send(what string, s *stream, n int, call func(ctx context.Context, text string) error) {
	for range n {
		w.do(what, func(ctx context.Context) error {
			return s.send(func(text string) error { return call(ctx, text) })
		})
	}
}
