package history

import (
	"context"
	"errors"
	"iter"
	"log/slog"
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
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestMain(m *testing.M) { testenv.Main(m) }

const day = 24 * time.Hour

var (
	quiet    = slog.New(slog.DiscardHandler)
	document = &Options{Document: true}
)

// A world is a relay that can be restarted, and a group of Ann's with Bob in it.
type world struct {
	*testing.T
	store    *faultyStore
	plain    bool // the relay does not use the store's optional methods
	state    inbox.State
	limits   relay.Limits
	policy   relay.Policy
	dialect  brep.Dialect
	line     atomic.Pointer[pipe.Network]
	stop     func()
	id       crypto.GroupID
	ann, bob *person

	configure  func(*person, *client.Config) // if not nil, it is applied to every client
	hasReaders bool                          // the group is read-only
}

// inWorld runs a test in a synctest bubble. prepare may be nil.
func inWorld(t *testing.T, prepare, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, store: newStore(t), state: inbox.NewMemoryState(nil), dialect: brep.Dialect{Identity: testenv.Identity(t), Logs: true}}
		if prepare != nil {
			prepare(w)
		}
		w.start()
		t.Cleanup(func() { w.stop() })
		w.ann = w.person()
		create := w.ann.NewGroup
		if w.hasReaders {
			create = w.ann.NewReadOnlyGroup
		}
		group, err := create(t.Context())
		require.NoError(t, err)
		w.id = group.ID()
		w.bob = w.member()
		test(w)
	})
}

func (w *world) start() {
	w.serve()
	synctest.Wait()
}

func (w *world) serve() {
	server, line := &relay.Server{Inbox: w.store, State: w.state, Limits: w.limits, Policy: w.policy, Logger: quiet}, pipe.Listen()
	if w.plain {
		server.Inbox = plainStore{w.store}
	}
	go func() { _ = server.Serve(line, w.dialect) }()
	w.line.Store(line)
	w.stop = func() { _ = server.Close() }
}

// restart restarts the relay on a store, and lets the clients reconnect.
func (w *world) restart(store *faultyStore) {
	w.stop()
	w.store = store
	w.start()
	time.Sleep(time.Minute)
}

// pass lets a long time pass, for which everything is stopped.
func (w *world) pass(d time.Duration, people ...*person) {
	for _, p := range people {
		p.Close()
	}
	w.stop()
	time.Sleep(d)
	w.start()
}

// A faultyStore is an inbox that can lose deletions, and change what is read.
type faultyStore struct {
	*inbox.Memory
	keep   atomic.Bool
	slow   atomic.Bool                                     // a put reports its result a second late
	tamper atomic.Pointer[func(*inbox.Entry) *inbox.Entry] // nil hides the entry

	misreports atomic.Bool // a put takes effect, and reports a failure

	mu        sync.Mutex
	addresses map[inbox.Address]bool
}

func newStore(t *testing.T) *faultyStore {
	s := &faultyStore{Memory: inbox.NewMemory(nil), addresses: map[inbox.Address]bool{}}
	t.Cleanup(func() { s.Close() })
	return s
}

func (s *faultyStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.mu.Lock()
	s.addresses[e.To] = true
	s.mu.Unlock()
	if s.slow.Load() {
		report := done
		done = func(r inbox.Result) { time.AfterFunc(time.Second, func() { report(r) }) }
	}
	if s.misreports.Load() {
		report := done
		done = func(inbox.Result) { report(inbox.Result{Err: inbox.ErrClosed}) }
	}
	s.Memory.Put(ctx, e, q, done)
}

func (s *faultyStore) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	if s.keep.Load() {
		return 0, inbox.ErrClosed
	}
	return s.Memory.Delete(ctx, to, seqs...)
}

func (s *faultyStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		for e, err := range s.Memory.Entries(ctx, to, from) {
			if tamper := s.tamper.Load(); tamper != nil && err == nil {
				if e = (*tamper)(e); e == nil {
					continue
				}
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

func (s *faultyStore) PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) ([]*inbox.Entry, bool, error) {
	if s.tamper.Load() == nil {
		return s.Memory.PageBefore(ctx, to, before, limit, maxBytes)
	}
	var all []*inbox.Entry
	for e := range s.Entries(ctx, to, 0) {
		if e.Seq < before {
			all = append(all, e)
		}
	}
	return all[max(0, len(all)-limit):], len(all) > limit, nil
}

// all yields every entry of the store.
func (s *faultyStore) all(t *testing.T) iter.Seq[*inbox.Entry] {
	return func(yield func(*inbox.Entry) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for to := range s.addresses {
			for e, err := range s.Memory.Entries(t.Context(), to, 0) {
				require.NoError(t, err)
				yield(e)
			}
		}
	}
}

func (s *faultyStore) backup(t *testing.T) *faultyStore {
	backup := newStore(t)
	for e := range s.all(t) {
		backup.Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { require.NoError(t, r.Err) })
	}
	return backup
}

// A person has a client with a Store, and a network of its own.
type person struct {
	*client.Client
	w        *world
	identity *crypto.Identity
	state    inbox.State
	network  *relaytest.Network
	dropped  chan error

	unplugged  atomic.Bool  // see unplug
	downloaded atomic.Int64 // bytes; counted only by inWatchedWorld
}

// trustAll remembers no relay's key.
type trustAll struct{}

func (trustAll) Lookup(string) (key crypto.PublicKey, ok bool, err error) { return }
func (trustAll) Remember(string, crypto.PublicKey) error                  { return nil }

func (w *world) person() *person {
	p := &person{w: w, identity: testenv.Identity(w), state: inbox.NewMemoryState(nil), network: relaytest.NewNetwork(w, 1), dropped: make(chan error, 100)}
	return p.connect()
}

// member adds a new person to the group.
func (w *world) member() *person {
	p := w.person()
	require.NoError(w, w.ann.group().Add(w.Context(), p.key()))
	synctest.Wait()
	return p
}

func (p *person) config(change ...func(*client.Config)) *client.Config {
	config := &client.Config{
		Identity: p.identity, Store: p.state, Logger: quiet, Address: "relay", Trust: trustAll{},
		Dial:        p.network.Dialer(p.dial),
		AcceptGroup: func(context.Context, client.Invitation) bool { return true },
		Trace:       &client.Trace{Dropped: func(_ crypto.PublicKey, why error) { p.dropped <- why }},
	}
	if p.w.configure != nil {
		p.w.configure(p, config)
	}
	for _, f := range change {
		f(config)
	}
	return config
}

func (p *person) dial(ctx context.Context) (transport.Conn, error) {
	if p.unplugged.Load() {
		return nil, errors.New("the network is down")
	}
	return p.w.line.Load().Dial(ctx)
}

// unplug keeps a running client offline until plugIn is called.
func (p *person) unplug() (plugIn func()) {
	p.unplugged.Store(true)
	p.network.Cut()
	synctest.Wait()
	return func() { p.unplugged.Store(false) }
}

func (p *person) connect(change ...func(*client.Config)) *person {
	c, err := client.New(p.w.Context(), p.config(change...))
	require.NoError(p.w, err)
	p.w.Cleanup(func() { c.Close() })
	require.NoError(p.w, c.PublishCard(p.w.Context()))
	p.Client = c
	return p
}

func (p *person) key() crypto.PublicKey { return p.identity.Public() }
func (p *person) group() *client.Group  { return p.Group(p.w.ann.key(), p.w.id) }

func (p *person) open(o *Options) *Log {
	p.w.Helper()
	log, err := Open(p.w.Context(), p.group(), "notes", o)
	require.NoError(p.w, err)
	return log
}

// write appends an entry for each word.
func (w *world) write(log *Log, words string) {
	w.Helper()
	for word := range strings.FieldsSeq(words) {
		require.NoError(w, log.Append(w.Context(), []byte(word)))
	}
}

// describe returns an entry's items and flags as words.
func describe(e *Entry) (words []string) {
	if e.Gap {
		words = append(words, "GAP")
	}
	if e.Snapshot {
		words = append(words, "SNAPSHOT")
	}
	if e.Former {
		words = append(words, "FORMER")
	}
	if e.Deleted != "" {
		words = append(words, "DELETED")
	}
	for _, item := range e.Items {
		words = append(words, string(item))
	}
	return words
}

// expect reads until it has caught up, compares that with want, and returns the last entry.
func (w *world) expect(log *Log, from Cursor, want string) *Entry {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
	defer cancel()
	var got []string
	for e, err := range log.Read(ctx, from) {
		require.NoError(w, err)
		if got = append(got, describe(e)...); e.CaughtUp {
			require.Equal(w, want, strings.Join(got, " "))
			return e
		}
	}
	panic("Read ended without an error")
}

// A follower reads a log in the background.
type follower struct {
	mu    sync.Mutex
	words []string
	err   error
}

func (w *world) follow(log *Log) *follower { return w.followFrom(log, Cursor{}) }

func (w *world) followFrom(log *Log, from Cursor) *follower {
	f := new(follower)
	go func() {
		for e, err := range log.Read(w.Context(), from) {
			f.mu.Lock()
			if f.err = err; err == nil {
				f.words = append(f.words, describe(e)...)
			}
			f.mu.Unlock()
		}
	}()
	synctest.Wait()
	return f
}

// result returns what has been read so far, and the error that has ended the reading.
func (f *follower) result() (string, error) {
	time.Sleep(time.Second)
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.words, " "), f.err
}

func (w *world) followed(f *follower, want string) {
	w.Helper()
	got, err := f.result()
	require.NoError(w, err)
	require.Equal(w, want, got)
}

// holding limits logs to a number of entries.
func holding(entries int) func(*world) { return func(w *world) { w.limits.LogEntries = entries } }
