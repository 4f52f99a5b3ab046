//go:build unix

package cluster

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport/ws"
)

// The loads send raw frames with random content, which the database cannot compress. They neither
// seal nor sign, since that would measure the clients.

const messageSize = 1024

func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.Read(data)
	return data
}

func numberedID(n int64) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], uint64(n))
	return id
}

func directMessage(to crypto.PublicKey) *frame.Brep {
	return &frame.Brep{Type: frame.TypeData, Payload: append(to[:], noise(messageSize)...)}
}

// inParallel calls work n times at once, and returns the sum of the results.
func inParallel(n int, work func(i int) int) int {
	var sum atomic.Int64
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { sum.Add(int64(work(i))) })
	}
	running.Wait()
	return int(sum.Load())
}

// repeat calls step for the time of one sample, or until it fails, and returns how often it succeeded.
func repeat(step func() bool) (n int) {
	for start := time.Now(); time.Since(start) < *sampleTime && step(); {
		n++
	}
	return n
}

// pipeline repeats send with at most cap(done) messages under way, and waits for the last. done
// must get a value for each message that is complete.
func pipeline(b *testing.B, done chan struct{}, send func() bool) int {
	timeout := time.After(*sampleTime + servetest.Patience)
	underWay := 0
	awaitOne := func() bool {
		select {
		case <-done:
			underWay--
			return true
		case <-timeout:
			b.Errorf("%d messages are missing", underWay)
			return false
		}
	}
	n := repeat(func() bool {
		underWay++
		return send() && (underWay < cap(done) || awaitOne())
	})
	for underWay > 0 && !b.Failed() && awaitOne() {
	}
	return n
}

func login(ctx context.Context, node *servetest.Process, id *crypto.Identity) (*brepclient.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, servetest.Patience)
	defer cancel()
	conn, err := ws.Dialer(node.URL(), nil)(ctx)
	if err != nil {
		return nil, err
	}
	return brepclient.Connect(ctx, conn, &brepclient.ClientOptions{Identity: id, ManualAck: true, HandshakeTimeout: servetest.Patience})
}

// stay logs in and passes every frame to handle until the benchmark ends.
func stay(b *testing.B, node *servetest.Process, id *crypto.Identity, handle func(*brepclient.Client, *frame.Brep)) *brepclient.Client {
	c, err := login(b.Context(), node, id)
	require.NoError(b, err)
	keepReceiving(b, c, handle)
	return c
}

// crowd is like stay for n new keys, which it spreads over the nodes and returns.
func crowd(b *testing.B, nodes []*servetest.Process, n int, handle func(*brepclient.Client, *frame.Brep)) []crypto.PublicKey {
	const atOnce = 32
	ids, keys := make([]*crypto.Identity, n), make([]crypto.PublicKey, n)
	for i := range ids {
		ids[i] = testenv.Identity(b)
		keys[i] = ids[i].Public()
	}
	require.Equal(b, n, inParallel(atOnce, func(first int) (connected int) {
		for i := first; i < n; i += atOnce {
			c, err := login(b.Context(), nodes[i%len(nodes)], ids[i])
			if !assert.NoError(b, err) {
				break
			}
			keepReceiving(b, c, handle)
			connected++
		}
		return connected
	}))
	return keys
}

func keepReceiving(b *testing.B, c *brepclient.Client, handle func(*brepclient.Client, *frame.Brep)) {
	ctx := b.Context()
	ended := make(chan struct{})
	context.AfterFunc(ctx, func() { _ = c.Close() })
	b.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		var f frame.Brep
		var err error
		for err == nil {
			if f, err = c.Receive(); err == nil && ctx.Err() == nil {
				handle(c, &f)
			}
		}
		if ctx.Err() == nil {
			b.Errorf("a connection has ended: %v", err)
		}
	}()
}

func unexpected(b *testing.B, f *frame.Brep) {
	if !b.Failed() {
		b.Errorf("unexpected frame of type %#x with ID %x: %.100q", uint8(f.Type), f.ID, f.Payload)
	}
}

// A conversation is a sender and a recipient on different nodes. Each message must arrive once and
// in order, and is complete when the sender has the recipient's acknowledgement.
type conversation struct {
	b       *testing.B
	sender  *brepclient.Client
	message *frame.Brep
	sent    int64
	arrived atomic.Pointer[time.Time] // the latest message
	done    chan struct{}
}

func startConversation(b *testing.B, t *target, i, window int) *conversation {
	to := testenv.Identity(b)
	c := &conversation{b: b, message: directMessage(to.Public()), done: make(chan struct{}, window)}
	c.message.Flags = frame.FlagReceipt
	var received int64
	stay(b, t.node(i+1), to, func(recipient *brepclient.Client, f *frame.Brep) {
		if received++; f.ID != numberedID(received) || len(f.Payload) != len(c.message.Payload) {
			unexpected(b, f)
			return
		}
		now := time.Now()
		c.arrived.Store(&now)
		ack := frame.Ack{Sender: f.Sender, ID: f.ID, Signature: [64]byte{1}} // only senders verify it
		assert.NoError(b, recipient.Send(b.Context(), &frame.Brep{Type: frame.TypeAck, Payload: ack.Append(nil)}))
	})
	c.sender = stay(b, t.node(i), testenv.Identity(b), func(_ *brepclient.Client, f *frame.Brep) {
		r, err := frame.DecodeReceipt(f.Payload)
		if f.Type != frame.TypeReceipt || err != nil || r.Status > frame.ReceiptAcknowledged {
			unexpected(b, f)
		} else if r.Status == frame.ReceiptAcknowledged {
			complete(b, c.done)
		}
	})
	return c
}

func complete(b *testing.B, done chan struct{}) {
	select {
	case done <- struct{}{}:
	default:
		b.Error("more messages are complete than were sent")
	}
}

func (c *conversation) send() bool {
	c.sent++
	c.message.ID = numberedID(c.sent)
	return assert.NoError(c.b, c.sender.Send(c.b.Context(), c.message))
}

// await returns the next value of c.
func await[T any](b *testing.B, c <-chan T) (value T) {
	b.Helper()
	select {
	case value = <-c:
	case <-time.After(servetest.Patience):
		b.Fatal("nothing has arrived")
	}
	return value
}

// startFanOut subscribes to a topic on all nodes. The load returns the number of deliveries.
func startFanOut(b *testing.B, t *target, subscribers int) (load func() int) {
	const window = 64
	var deliveries [window]atomic.Int64 // by message number, modulo window
	done, subscribed := make(chan struct{}, window), make(chan struct{}, 1)
	for i := range subscribers {
		var received int64
		c := stay(b, t.node(i), testenv.Identity(b), func(_ *brepclient.Client, f *frame.Brep) {
			if f.Type == frame.TypeResponse && received == 0 {
				complete(b, subscribed)
			} else if received++; f.Type != frame.TypeMessage || f.ID != numberedID(received) {
				unexpected(b, f)
			} else if deliveries[received%window].Add(1)%int64(subscribers) == 0 {
				complete(b, done)
			}
		})
		request := []byte(`{"t":"subscribe","topic":"news","req":1}`)
		require.NoError(b, c.Send(b.Context(), &frame.Brep{Type: frame.TypeRequest, Payload: request}))
		await(b, subscribed)
	}
	publisher := stay(b, t.node(0), testenv.Identity(b), func(_ *brepclient.Client, f *frame.Brep) { unexpected(b, f) })
	publication := frame.Publication{Name: []byte("news"), Content: noise(messageSize)}
	message := &frame.Brep{Type: frame.TypePublish, Payload: publication.Append(nil)}
	var sent int64
	return func() int {
		return subscribers * pipeline(b, done, func() bool {
			sent++
			message.ID = numberedID(sent)
			return assert.NoError(b, publisher.Send(b.Context(), message))
		})
	}
}

func openDatabase(b *testing.B, server *pgtest.Server, schema string) *postgres.DB {
	db, err := postgres.Open(b.Context(), server.URL(), &postgres.Options{Schema: schema})
	require.NoError(b, err)
	b.Cleanup(func() { _ = db.Close() })
	return db
}

// put stores an entry and waits for its commit.
func put(b *testing.B, store inbox.Store, e *inbox.Entry) bool {
	e.ID, e.Stored, e.Expires = numberedID(mathrand.Int64()), time.Now(), time.Now().Add(time.Hour)
	quota := inbox.Quota{Messages: 1 << 20, Bytes: 1 << 30, PerSender: 1 << 20, SenderBytes: 1 << 30}
	result := make(chan error, 1)
	store.Put(b.Context(), e, quota, func(r inbox.Result) { result <- r.Err })
	return assert.NoError(b, <-result)
}

// plainPuts returns a function that stores a message for one of 100,000 recipients, as the only
// member of a new schema and without a relay.
func plainPuts(b *testing.B, server *pgtest.Server) func() bool {
	db := openDatabase(b, server, pgtest.Schema())
	member, err := db.Join(b.Context())
	require.NoError(b, err)
	b.Cleanup(member.Leave)
	data := noise(messageSize)
	anyOf := func(n int) inbox.Address {
		var key crypto.PublicKey
		binary.BigEndian.PutUint32(key[:], uint32(mathrand.IntN(n)))
		return inboxOf(key)
	}
	return func() bool { return put(b, db.Inbox(), &inbox.Entry{To: anyOf(100_000), From: anyOf(64), Data: data}) }
}

func inboxOf(key crypto.PublicKey) inbox.Address {
	return inbox.Address{Realm: relay.RealmBrep, Name: string(key[:])}
}
