package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const part = filepart.MaxPartSize

// A network delivers messages between Managers at once, without a relay or encryption.
type network struct {
	t      *testing.T
	nodes  sync.Map // of *node, by crypto.PublicKey
	lastID atomic.Uint64
}

// run runs f in a synctest bubble.
func run(t *testing.T, f func(t *testing.T, r *network)) {
	synctest.Test(t, func(t *testing.T) { f(t, &network{t: t}) })
}

// A node is a Manager on a network, and its Courier.
type node struct {
	*Manager
	t       *testing.T
	network *network
	key     crypto.PublicKey
	dir     string
	policy  Policy

	sent, dropped atomic.Int64

	mu     sync.Mutex
	events []Event
}

// receiver adds a node. Unless set changes its policy, it saves all files.
func (r *network) receiver(id *crypto.Identity, set func(*node)) *node {
	n := &node{t: r.t, network: r, key: id.Public(), dir: r.t.TempDir()}
	n.policy = Policy{
		Transfers: 16, PerSender: 4, Idle: 24 * time.Hour,
		Accept: func(context.Context, Offer) (string, error) { return n.dir, nil },
		Event: func(e Event) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.events = append(n.events, e)
		},
	}
	if set != nil {
		set(n)
	}
	n.Manager = New(r.t.Context(), n, n.policy, slog.New(slog.DiscardHandler))
	r.nodes.Store(n.key, n)
	var running sync.WaitGroup
	running.Go(n.Run)
	r.t.Cleanup(running.Wait)
	return n
}

func (n *node) sendFile(ctx context.Context, to crypto.PublicKey, f Source) error {
	_, err := n.Send(ctx, to, f, false)
	return err
}

func (n *node) SendPart(_ context.Context, to crypto.PublicKey, c crypto.Content, o PartOptions) (Sent, error) {
	if o.After != nil {
		<-o.After
	}
	n.sent.Add(1)
	d := &delivery{settled: make(chan struct{})}
	if o.Until != Read {
		d.settle()
	}
	m := &Message{Session: d, Header: frame.Brep{Sender: n.key}}
	binary.BigEndian.PutUint64(m.Header.ID[:], n.network.lastID.Add(1))
	peer, _ := n.network.nodes.Load(to)
	if peer.(*node).Take(m, c) != nil {
		peer.(*node).dropped.Add(1)
	}
	return d, nil
}

func (n *node) SendControl(ctx context.Context, to Peer, c crypto.Content) (Sent, error) {
	return n.SendPart(ctx, to.Key, c, PartOptions{})
}

func (n *node) SendDiscarded(Peer, [16]byte) { n.t.Error("a notice was sent, but no file was stored") }

func (n *node) IsLegacyRecipient(error) bool { return false }

// A delivery is one message: a Sent for its sender, and a Session for its recipient.
type delivery struct {
	settled chan struct{}
	once    sync.Once
}

func (d *delivery) settle()                                       { d.once.Do(func() { close(d.settled) }) }
func (d *delivery) Settled() <-chan struct{}                      { return d.settled }
func (d *delivery) Flush()                                        {}
func (d *delivery) AckWithToken(*frame.Brep, crypto.ReceiptToken) { d.settle() }
func (d *delivery) Skip(*frame.Brep)                              {}
func (d *delivery) Close() error                                  { return nil }

func (d *delivery) Wait(ctx context.Context) (frame.Code, error) {
	select {
	case <-d.settled:
		return 0, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// A hand sends the parts and controls that a test gives it, and records the answers. It never
// decides about offers.
type hand struct {
	*node
	*feedback
	t  *testing.T
	to crypto.PublicKey
	id [16]byte
}

func (r *network) hand(t *testing.T, from *crypto.Identity, to crypto.PublicKey) *hand {
	n := r.receiver(from, func(n *node) {
		n.policy.Idle = 14 * 24 * time.Hour
		n.policy.Accept = func(ctx context.Context, _ Offer) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		}
	})
	h := &hand{node: n, t: t, to: to, id: [16]byte{9}}
	h.begin()
	return h
}

// begin forgets the answers so far.
func (h *hand) begin() {
	h.feedback = newFeedback()
	k := key{h.to, h.id}
	h.out.unregister(k)
	require.True(h.t, h.out.register(k, h.feedback))
}

// part sends a part, and waits until it has been handled.
func (h *hand) part(p filepart.Part) {
	p.Transfer = h.id
	c, err := p.Content()
	require.NoError(h.t, err)
	h.deliver(c)
}

func (h *hand) control(c filepart.Control) {
	c.Transfer = h.id
	h.deliver(c.Content())
}

func (h *hand) deliver(c crypto.Content) {
	_, err := h.SendPart(h.t.Context(), h.to, c, PartOptions{})
	require.NoError(h.t, err)
	synctest.Wait()
}

// content returns n bytes that are nowhere alike.
func content(n int) []byte {
	b := make([]byte, n)
	random := rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)})
	_, _ = random.Read(b)
	return b
}

func source(name string, data []byte) Source {
	return Source{Name: name, Size: int64(len(data)), Content: bytes.NewReader(data)}
}

// A probe is a source that tells which bytes were asked for last.
type probe struct {
	io.ReaderAt
	mu  sync.Mutex
	far int64
}

func (p *probe) ReadAt(b []byte, at int64) (int, error) {
	p.mu.Lock()
	p.far = at + int64(len(b))
	p.mu.Unlock()
	return p.ReaderAt.ReadAt(b, at)
}

func (p *probe) latest() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.far
}

// background runs sendFile, and returns a function that waits for its end.
func background(ctx context.Context, c *node, to crypto.PublicKey, f Source) (wait func() error) {
	done := make(chan error, 1)
	go func() { done <- c.sendFile(ctx, to, f) }()
	return func() error { return <-done }
}

// last returns the latest event, and how many there were.
func (n *node) last() (Event, int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.events) == 0 {
		return Event{}, 0
	}
	return n.events[len(n.events)-1], len(n.events)
}

// saved returns the names in the directory; hidden ones are listed as "hidden".
func (n *node) saved() []string {
	entries, err := os.ReadDir(n.dir)
	if !os.IsNotExist(err) {
		require.NoError(n.t, err)
	}
	names := []string{}
	for _, e := range entries {
		if e.Name()[0] == '.' {
			names = append(names, "hidden")
			continue
		}
		names = append(names, e.Name())
	}
	return names
}

// has makes sure that the directory has these bytes as a file, and nothing hidden.
func (n *node) has(name string, want []byte) {
	n.t.Helper()
	got, err := os.ReadFile(filepath.Join(n.dir, name))
	require.NoError(n.t, err)
	require.True(n.t, bytes.Equal(want, got), "%s: %d bytes, want %d", name, len(got), len(want))
	require.NotContains(n.t, n.saved(), "hidden")
}

// downloads returns the number of active incoming transfers, as seen by the receiver's goroutine.
func (n *node) downloads() int {
	count := make(chan int)
	n.in.jobs.post(0, func() { count <- len(n.in.active) })
	return <-count
}

// skipInRace skips a test that is slow with the race detector and adds no concurrency.
func skipInRace(t *testing.T) {
	if race.Enabled {
		t.Skip("too slow with the race detector")
	}
}
