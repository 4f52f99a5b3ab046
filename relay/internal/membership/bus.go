package membership

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

const (
	// Senders wait while an outbox holds pauseBytes. Records whose sender cannot wait are dropped
	// from dropBytes on.
	pauseBytes = 2 << 20
	dropBytes  = 32 << 20

	// The handlers' output is flushed after this much input, as in a connection's read loop.
	flushBytes = 64 << 10
)

// Traffic counts the payloads that a node has exchanged, over all its memberships.
type Traffic struct {
	PublishedBytes, SentBytes, ReceivedBytes, DroppedRecords atomic.Uint64
}

// An Incoming is a record that has been received. It is valid only during the call of its handler.
type Incoming struct {
	Decoder // The Decoder reads the record's Body.
	Data    []byte
	Own     bool           // this node sent it
	Local   any            // Record.Local, if Own is set
	Flusher *sendq.Flusher // is being held
}

// A Bus exchanges records with the other nodes. It is safe for concurrent use, except that handlers
// must be registered before the membership runs. They are called one at a time, and must not wait
// for the database.
type Bus struct {
	membership *Membership
	handlers   map[Kind]func(*Incoming)
	onGone     []func()
	flusher    sendq.Flusher
	ordered    outbox

	mu       sync.Mutex
	inFlight []*batch // published and not yet received back, oldest first
	direct   map[cluster.NodeID]*outbox
}

func newBus(m *Membership) *Bus {
	b := &Bus{membership: m, handlers: make(map[Kind]func(*Incoming)), direct: make(map[cluster.NodeID]*outbox)}
	b.ordered = outbox{membership: m, ordered: true, send: b.publishBatch}
	b.Handle(kindMark, func(in *Incoming) {
		if f, ok := in.Local.(func()); ok {
			f()
		}
	})
	return b
}

// Handle sets the handler for a kind of record.
func (b *Bus) Handle(kind Kind, handler func(*Incoming)) { b.handlers[kind] = handler }

// OnGone adds a handler that is called whenever another node has gone.
func (b *Bus) OnGone(handler func()) { b.onGone = append(b.onGone, handler) }

// WaitForRoom waits until Publish may be called. A record counts until it has come back, so a node
// cannot publish faster than it delivers.
func (b *Bus) WaitForRoom(w Waiter) error { return b.ordered.window.WaitBelow(w, pauseBytes) }

// WaitIfFlooded is WaitForRoom for senders of small records, which publishers should not hold up.
func (b *Bus) WaitIfFlooded(w Waiter) error { return b.ordered.window.WaitBelow(w, dropBytes) }

// Publish queues a record for all nodes, including this one. All of them receive the records in the
// same order. It does not wait, and retains only r.Writes and r.Local.
func (b *Bus) Publish(r Record) { b.ordered.push(&r, false) }

// PublishOnce is like Publish, but leaves r out if an equal record is waiting to be sent.
func (b *Bus) PublishOnce(r Record) { b.ordered.push(&r, true) }

// PublishOrDrop is Publish for callers that cannot wait for room.
func (b *Bus) PublishOrDrop(r Record) { b.pushOrDrop(&b.ordered, &r) }

// Write queues a change to the State that no node needs to hear of.
func (b *Bus) Write(w cluster.Write) { b.Publish(Record{Kind: kindMark, Writes: []cluster.Write{w}}) }

// Then calls f like a handler, after the records that have been published so far. They have then
// been committed. If the membership ends first, f is not called.
func (b *Bus) Then(f func()) { b.Publish(Record{Kind: kindMark, Local: f}) }

// Sync waits until this node has handled its own records, and all that other nodes have committed.
func (b *Bus) Sync() error {
	done := make(chan struct{})
	b.Then(func() { close(done) })
	return b.membership.Within(context.Background()).Wait(done)
}

// Flush waits until this node has handled its own records.
func (b *Bus) Flush() error {
	if b.ordered.window.Used() == 0 {
		return b.membership.Err()
	}
	return b.Sync()
}

// Send waits for room, and queues a record for one other node. It may be lost, and has no order
// relative to those of Publish.
func (b *Bus) Send(w Waiter, to cluster.NodeID, r Record) error {
	o := b.outboxFor(to)
	err := o.window.WaitBelow(w, pauseBytes)
	if err == nil {
		o.push(&r, false)
	}
	return err
}

// SendOrDrop is Send for callers that cannot wait.
func (b *Bus) SendOrDrop(to cluster.NodeID, r Record) { b.pushOrDrop(b.outboxFor(to), &r) }

func (b *Bus) pushOrDrop(o *outbox, r *Record) {
	if o.window.Used() >= dropBytes {
		b.membership.config.Traffic.DroppedRecords.Add(1)
		return
	}
	o.push(r, false)
}

func (b *Bus) outboxFor(node cluster.NodeID) *outbox {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.direct[node]
	if o == nil {
		config := &b.membership.config
		o = &outbox{membership: b.membership}
		o.send = func(sent *batch) error {
			defer o.window.Release(sent.cost)
			config.Traffic.SentBytes.Add(uint64(len(sent.payload)))
			return config.Member.Send(node, sent.payload)
		}
		b.direct[node] = o
	}
	return o
}

func (b *Bus) publishBatch(sent *batch) error {
	b.mu.Lock()
	b.inFlight = append(b.inFlight, sent)
	b.mu.Unlock()
	config := &b.membership.config
	config.Traffic.PublishedBytes.Add(uint64(len(sent.payload)))
	return config.Member.Publish(sent.payload, sent.writes)
}

// takeInFlight returns the batch that has just come back.
func (b *Bus) takeInFlight() *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.inFlight) == 0 {
		return new(batch)
	}
	oldest := b.inFlight[0]
	b.inFlight[0], b.inFlight = nil, b.inFlight[1:]
	return oldest
}

func (b *Bus) dispatch(event cluster.Event) {
	if event.Gone {
		b.nodeGone(event.From)
		return
	}
	config := &b.membership.config
	config.Traffic.ReceivedBytes.Add(uint64(len(event.Payload)))
	if len(event.Payload) < headerSize || event.Payload[0] != version {
		config.Log.Error("ignoring an event in an unknown format; do all nodes run compatible versions?", "node", event.From)
		return
	}
	own, locals := event.From == b.membership.ID(), []any(nil)
	if own && event.Payload[1] != 0 {
		sent := b.takeInFlight()
		defer b.ordered.window.Release(sent.cost)
		locals = sent.locals
	}
	b.handleRecords(NewDecoder(event.Payload[headerSize:]), own, locals)
}

func (b *Bus) handleRecords(records *Decoder, own bool, locals []any) {
	b.flusher.Hold()
	defer b.flusher.Release()
	var in Incoming
	for i, unflushed := 0, 0; len(records.rest) > 0; i++ {
		kind, body, data := Kind(records.byte()), records.Bytes(), records.Bytes()
		in = Incoming{Decoder: Decoder{rest: body}, Data: data, Own: own, Flusher: &b.flusher}
		if i < len(locals) {
			in.Local = locals[i]
		}
		if handler := b.handlers[kind]; handler != nil && records.OK() {
			handler(&in)
		}
		if unflushed += len(body) + len(data) + recordOverhead; unflushed > flushBytes {
			unflushed = 0
			b.flusher.Release()
			b.flusher.Hold()
		}
	}
}

func (b *Bus) nodeGone(node cluster.NodeID) {
	b.membership.config.Log.Info("another node has left the cluster", "node", node)
	b.mu.Lock()
	delete(b.direct, node)
	b.mu.Unlock()
	for _, handler := range b.onGone {
		handler()
	}
}
