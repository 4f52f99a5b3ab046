package brepclient

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/connwrite"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/transport"
)

const (
	sendQueueBytes = 1 << 20          // what may wait in a Client, being written included
	writeTimeout   = 30 * time.Second // without any progress
	closeTimeout   = time.Second      // for what is queued at Close
	ackLatency     = 5 * time.Second  // allowed for an acknowledgement, beyond its transfer time
	maxCloseTime   = 15 * time.Second // with acknowledgements in transit
	acksTogether   = 64               // in one ACK frame, and what may wait for more to come
	keptBuffer     = 64 << 10         // what a queue that is empty holds on to, twice
)

var errSlow = errors.New("brep: the relay has stopped reading from the connection")

// A sendQueue collects frames of concurrent senders, so that those that come
// while others are written cost no write each. A goroutine that writes exists
// only while there is something to write.
//
// Acknowledgements stand beside the frames until a batch is written, so that as
// many as there are then share one frame.
type sendQueue struct {
	conn transport.Conn
	key  crypto.PublicKey // the sender of ACK frames
	run  func()           // write
	turn chan struct{}    // a fair lock around push, so that small frames cannot starve a large one

	mu      sync.Mutex
	batch   sendBatch   // what waits
	acks    []byte      // likewise, of frame.AckSize each
	hasAcks bool        // batch contains ACK or WORK frames
	bytes   int         // in batch, and being written
	total   int64       // bytes of all frames so far
	writing bool        // somebody writes, and takes the next batch too
	room    chans.Event // room fires when there is room again, or the connection has ended.
	err     error       // why the connection ended; nothing is taken any more
	broken  error       // what a failed write said, until there is an err
	writer  sync.WaitGroup
	sent    deadline.Transit
	acksBy  time.Time // when the acknowledgements written so far should have arrived

	// Owned by the goroutine that writes.
	out  sendBatch
	vecs [][]byte
}

// init has to be called first.
func (q *sendQueue) init(conn transport.Conn, key crypto.PublicKey) {
	q.conn, q.key, q.run, q.turn = conn, key, q.write, make(chan struct{}, 1)
}

// A sendBatch is a run of encoded frames.
type sendBatch struct {
	buf  []byte
	ends []int // of the frames, in buf
}

// trim lets a large buffer go. The batch is empty.
func (b *sendBatch) trim() {
	if cap(b.buf) > keptBuffer {
		buf := b.buf
		*b = sendBatch{}
		if cap(buf) <= 2*sendQueueBytes {
			largeBuffers.Put(&buf)
		}
	}
}

// largeBuffers holds empty buffers, so that a bulk transfer need not grow one after each pause.
var largeBuffers sync.Pool

func (b *sendBatch) add(f *frame.Brep) {
	if cap(b.buf) <= keptBuffer && len(b.buf)+f.Size() > keptBuffer {
		if large, ok := largeBuffers.Get().(*[]byte); ok {
			b.buf = append(*large, b.buf...)
		}
	}
	b.buf = f.Append(b.buf)
	b.ends = append(b.ends, len(b.buf))
}

// vecs returns the frames.
func (b *sendBatch) vecs(dst [][]byte) [][]byte {
	start := 0
	for _, end := range b.ends {
		dst = append(dst, b.buf[start:end:end])
		start = end
	}
	return dst
}

// push waits for room and has fill add frames of size bytes in all.
func (q *sendQueue) push(ctx context.Context, size int, fill func(add func(*frame.Brep))) error {
	select {
	case q.turn <- struct{}{}:
	default:
		select {
		case q.turn <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer func() { <-q.turn }()
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.ended() == nil && q.bytes > 0 && q.bytes+size > sendQueueBytes {
		room := q.room.Next()
		q.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
		}
		q.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	if err := q.ended(); err != nil {
		return err
	}
	fill(q.batch.add)
	q.added(size)
	return nil
}

// offer adds a frame unless the queue is full: what answers a peer that sends
// and does not read must not pile up.
func (q *sendQueue) offer(f *frame.Brep) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended() == nil && q.bytes+f.Size() <= sendQueueBytes {
		q.batch.add(f)
		q.added(f.Size())
	}
}

// ping adds a PING even if the queue is full, and returns the new total.
func (q *sendQueue) ping(payload []byte) int64 {
	f := frame.Brep{Type: frame.TypePing, Sender: q.key, Payload: payload}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended() == nil {
		q.batch.add(&f)
		q.added(f.Size())
	}
	return q.total
}

// queued returns the bytes of all frames so far.
func (q *sendQueue) queued() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.total
}

// abandon ends a connection whose relay no longer answers. Close will not wait for acknowledgements.
func (q *sendQueue) abandon(err error) {
	_ = q.end(err)
	q.mu.Lock()
	q.acks, q.acksBy = nil, time.Time{}
	q.hasAcks = false
	q.mu.Unlock()
	_ = q.conn.Close(transport.CloseTryLater, "")
}

func (q *sendQueue) added(size int) {
	q.bytes += size
	q.total += int64(size)
	q.start()
}

// start has what waits written. The caller holds mu.
func (q *sendQueue) start() {
	if !q.writing {
		q.writing = true
		q.writer.Add(1)
		go q.run() // writer.Go would allocate for each batch
	}
}

// ack adds an acknowledgement. Unless now is set, it may wait for others, or for
// flushAcks. It is for relays that keep to a window: of one that sends on and does
// not read, what is more than the queue holds is not acknowledged.
func (q *sendQueue) ack(a *frame.Ack, now bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended() != nil || len(q.acks)+frame.AckSize > sendQueueBytes {
		return
	}
	q.acks = a.Append(q.acks)
	if now || len(q.acks) >= acksTogether*frame.AckSize {
		q.start()
	}
}

// answer adds a SKIP or WORK frame. Like an acknowledgement, it does not wait for room.
func (q *sendQueue) answer(t frame.Type, id [16]byte, payload []byte) {
	f := frame.Brep{Type: t, ID: id, Sender: q.key, Payload: payload}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended() == nil && len(q.batch.ends) < 2*sendQueueBytes/frame.BrepHeaderSize {
		q.addAcks() // if the ACK of a repeat came after the SKIP, it could delete the skipped message
		q.batch.add(&f)
		q.hasAcks = q.hasAcks || t == frame.TypeWork
		q.added(f.Size())
	}
}

// flushAcks has the acknowledgements written that wait for others.
func (q *sendQueue) flushAcks() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.acks) > 0 && q.ended() == nil {
		q.start()
	}
}

// addAcks puts the acknowledgements into the batch. The caller holds mu.
func (q *sendQueue) addAcks() {
	for run := range slices.Chunk(q.acks, acksTogether*frame.AckSize) {
		f := frame.Brep{Type: frame.TypeAck, Sender: q.key, Payload: run}
		q.batch.add(&f)
		q.hasAcks = true
		q.bytes += f.Size()
		q.total += int64(f.Size())
	}
	q.acks = q.acks[:0]
}

// ended says why nothing is taken any more, if so. The caller holds mu.
func (q *sendQueue) ended() error {
	if q.err != nil {
		return q.err
	}
	return q.broken
}

// end makes err the reason of the end, unless there is one, and returns the one
// that counts.
func (q *sendQueue) end(err error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err == nil {
		q.err = err
	}
	q.room.Fire()
	return q.err
}

// A lingerer is a connection that can wait for its peer to close; see stream.Conn.Linger.
type lingerer interface {
	Linger(time.Duration) <-chan struct{}
}

// close implements Client.Close.
func (q *sendQueue) close() {
	q.flushAcks()
	_ = q.end(net.ErrClosed)
	l, canLinger := q.conn.(lingerer)
	start, limit := time.Now(), closeTimeout
	if canLinger && q.ackTransit() > 0 {
		limit = maxCloseTime
	}
	t := time.AfterFunc(limit, func() { _ = q.conn.Close(transport.CloseNormal, "") })
	q.writer.Wait()
	t.Stop()
	var closed <-chan struct{}
	if left := min(q.ackTransit(), limit-time.Since(start)); canLinger && left > 0 {
		closed = l.Linger(left)
	}
	_ = q.conn.Close(transport.CloseNormal, "")
	if closed != nil {
		<-closed
	}
}

// ackTransit returns how much longer acknowledgements may take to reach the relay.
func (q *sendQueue) ackTransit() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.acks) > 0 || q.hasAcks {
		return maxCloseTime
	}
	return time.Until(q.acksBy)
}

// write writes until nothing waits.
func (q *sendQueue) write() {
	defer q.writer.Done()
	for q.take() {
		q.vecs = q.out.vecs(q.vecs[:0])
		err := connwrite.All(q.conn, transport.Binary, q.vecs, writeTimeout)
		clear(q.vecs)
		if err != nil {
			q.fail(err)
			return
		}
	}
}

// take swaps what waits for what has been written. False ends the writing.
func (q *sendQueue) take() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= len(q.out.buf)
	if len(q.out.buf) > 0 {
		q.room.Fire()
	}
	q.addAcks()
	if size := len(q.batch.buf); size > 0 {
		now := time.Now()
		q.sent.Add(now, int64(size))
		if q.hasAcks {
			q.hasAcks = false
			q.acksBy = now.Add(q.sent.Left(now) + ackLatency)
		}
	}
	q.out.buf, q.out.ends = q.out.buf[:0], q.out.ends[:0]
	if len(q.batch.ends) == 0 {
		q.batch.trim()
		q.out.trim()
		q.writing = false
		return false
	}
	q.batch, q.out = q.out, q.batch
	return true
}

// fail ends the writing after an error. A peer that has closed has perhaps said
// why: that is for Receive to read, so only our own decision closes here.
func (q *sendQueue) fail(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = q.end(errSlow)
		_ = q.conn.Close(transport.CloseTryLater, "")
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.broken, q.batch, q.acks = err, sendBatch{}, nil
	q.hasAcks = false
	q.room.Fire()
}
