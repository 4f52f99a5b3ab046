package jsonmsg

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
)

// An Event is one of *[Message], *[Unreadable], *[PeerKey], *[Ack], *[Queued], *[RoomMessage],
// *[Publication], *[Matched], *[RelayError], *[Left], *[Registered] and *[Disconnected]. The
// application may retain it.
//
// The fields From and To are supplied by the relay and are not authenticated. Only the Data of
// a Message is known to come from the holder of a key.
type Event interface{ size() int }

// A Message is a decrypted message from the holder of Key. That is the key pinned for From,
// unless a preceding [PeerKey] event reported that pinning failed. ID is the sender's optional
// identifier, for [Client.Ack]; it is neither encrypted nor authenticated.
type Message struct {
	From string
	Key  crypto.X25519Key
	ID   string
	Data []byte
}

// Unreadable reports a message that could not be parsed or decrypted. Pub, Nonce and CT are as
// received.
//
// Err is a *[KeyChangedError] or *[ForeignKeyError] if the message carried an unexpected key,
// ErrNoKey if it carried none and none is pinned, an error of package crypto if decryption
// failed, transport.ErrTooLarge if it exceeded the read limit, or an error of the PinStore or
// the parser.
type Unreadable struct {
	From, ID       string
	Pub, Nonce, CT string
	Err            error
}

// PeerKey reports a new key of a peer. If Err is nil, the key has been pinned. Otherwise Err is
// a *[KeyChangedError], a *[ForeignKeyError], an error of package crypto for a malformed key,
// or an error of the PinStore.
type PeerKey struct {
	Peer string
	Key  crypto.X25519Key
	Err  error
}

// An Ack reports that From has received the message with this ID. It is not authenticated: a
// relay can forge it.
type Ack struct{ From, ID string }

// Queued reports that the relay has stored the message with this ID, because To is offline or
// slow.
type Queued struct{ To, ID string }

// A RoomMessage is a message to a room. The members agree on the format of CT; see [SharedKey].
type RoomMessage struct{ Room, From, CT string }

// A Publication is a message on a subscribed topic. Retained is true if it is a stored value
// rather than a live publication.
type Publication struct {
	Topic, From, CT string
	Retained        bool
}

// Matched reports a match that no call is waiting for: the context of [Client.FindMatch] ended,
// but the relay made the match before it received the cancellation.
type Matched struct{ Game, Peer string }

// Left reports that the relay refused to restore a room or a subscription after a reconnect.
// Either Room or Filter is set.
type Left struct {
	Room, Filter string
	Err          error
}

// Registered reports a successful registration, initially or after [Disconnected]. Queued is
// the number of stored messages; they precede this event, except over datagrams, where they
// follow it. Proven reports whether the Client proved possession of its key. After a reconnect,
// publications and room messages may have been missed.
type Registered struct {
	Queued int
	Proven bool
}

// Disconnected reports that the connection was lost and the Client will reconnect. It is
// repeated when attempts begin to fail with transport.ErrRejected.
type Disconnected struct{ Err error }

const eventSize = 64

func (e *Message) size() int     { return eventSize + len(e.Data) }
func (e *Unreadable) size() int  { return eventSize + len(e.CT) }
func (e *RoomMessage) size() int { return eventSize + len(e.CT) }
func (e *Publication) size() int { return eventSize + len(e.CT) }
func (*PeerKey) size() int       { return eventSize }
func (*Ack) size() int           { return eventSize }
func (*Queued) size() int        { return eventSize }
func (*Matched) size() int       { return eventSize }
func (*RelayError) size() int    { return eventSize }
func (*Left) size() int          { return eventSize }
func (*Registered) size() int    { return eventSize }
func (*Disconnected) size() int  { return eventSize }

// Events returns an iterator over incoming events, in order. A later call continues with the
// next event. If several loops run concurrently, each event goes to one of them.
//
// While 1,024 events or 8 MiB are unread, the Client stops reading from the connection. The
// relay then stores direct messages, but may drop publications and room messages; over
// datagrams, any message may be lost. After 10 s in that state, methods that wait for a reply
// fail with ErrUntaken.
//
// The sequence ends with a nil event and an error: ctx.Err() or [Client.Err].
func (c *Client) Events(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for {
			e, err := c.in.take(ctx)
			if !yield(e, err) || err != nil {
				return
			}
		}
	}
}

// What may wait to be taken before reading stops; the last one may exceed it.
const (
	eventsWaiting = 1024
	eventBytes    = 8 << 20
	untakenTime   = 10 * time.Second
)

// clientEvents is the queue of events. All methods may be called by any goroutine.
type clientEvents struct {
	ready chan struct{} // with room for one: take may have something
	taken chan struct{} // with room for one: there may be room again
	done  chan struct{} // closed at the end

	mu    sync.Mutex
	queue []Event
	bytes int
	stall chans.Event // stall fires when nothing has been taken for too long.
	end   error       // nothing more comes
}

func newClientEvents() *clientEvents {
	return &clientEvents{
		ready: make(chan struct{}, 1), taken: make(chan struct{}, 1),
		done: make(chan struct{}),
	}
}

func (q *clientEvents) add(e Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, e)
	q.bytes += e.size()
	chans.Signal(q.ready)
}

func (q *clientEvents) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queue) >= eventsWaiting || q.bytes >= eventBytes
}

// awaitRoom waits until another event may be added, or ctx ends.
func (q *clientEvents) awaitRoom(ctx context.Context) {
	for q.isFull() {
		t := time.NewTimer(untakenTime)
		select {
		case <-q.taken:
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
			q.mu.Lock()
			q.stall.Fire()
			q.mu.Unlock()
		}
		t.Stop()
	}
}

// stalled returns what is closed when no answer can be read any more.
func (q *clientEvents) stalled() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stall.Next()
}

// take waits for the oldest event. What is in the queue comes before its end.
func (q *clientEvents) take(ctx context.Context) (Event, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	for {
		if e, err := q.pop(); e != nil || err != nil {
			return e, err
		}
		select {
		case <-q.ready:
		case <-q.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (q *clientEvents) pop() (Event, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 {
		return nil, q.end
	}
	e := q.queue[0]
	q.queue[0] = nil
	q.queue = q.queue[1:]
	q.bytes -= e.size()
	if len(q.queue) > 0 {
		chans.Signal(q.ready) // for another goroutine that takes
	}
	chans.Signal(q.taken)
	return e, nil
}

// close adds the end to the queue, once.
func (q *clientEvents) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.end = err
	close(q.done)
}
