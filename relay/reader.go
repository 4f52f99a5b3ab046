package relay

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/transport"
)

// A batch of incoming messages ends at these sizes, so that a peer that never pauses cannot delay its own
// messages indefinitely.
const (
	batchMessages = 256
	batchBytes    = 256 << 10
)

// A reader is the read loop of a connection. It applies the limits on size and rate, and passes
// messages to the session. The queues that a batch of messages is pushed to are flushed at its end.
type reader struct {
	port   *Port
	budget *budget.Reader // accounts for the incoming message

	// Changed only by the serialized calls.
	readyTimer *time.Timer
	rates      admit.Rates
	ready      bool
	receiving  bool // Session.Receive is running

	// Owned by the reading goroutine.
	inBatch             bool
	prepaid             bool      // the last costly message was free, so its token pays for the next
	batches             uint32    // batches counts the batches that have begun.
	messages, bytes     int32     // These count the messages and bytes of the current batch.
	now                 time.Time // when the batch began
	messageTab, byteTab admit.Tab // what the batch has taken from the rates
	resume              *time.Timer

	throttled atomic.Bool // reading has been paused at some time
	paused    atomic.Bool // reading is paused now
}

func (r *reader) init(p *Port) {
	r.port, r.rates, r.budget = p, p.binding.newRates(), p.server.transit.Reader(p.source)
	if c, ok := p.conn.(interface{ SetBudget(*budget.Reader) }); ok {
		c.SetBudget(r.budget)
	}
	if c, ok := p.conn.(transport.Batcher); ok {
		c.SetDry(r.endBatch)
	}
	p.conn.SetReadLimit(p.binding.limits.UnreadyBytes)
	p.server.admission.AddUnready(1)
	p.calls.enter() // the timer may fire before it has been assigned
	defer p.calls.exit()
	r.readyTimer = time.AfterFunc(p.binding.limits.ReadyTimeout, func() {
		p.Limited("ReadyTimeout")
		// The network may have been slow, so the client should try again.
		p.close(&Refusal{Code: CodeNotAuthenticated, Close: transport.CloseTryLater, Reason: reason.LoginTimeout})
	})
}

func (r *reader) setReady() {
	if !r.ready {
		r.stopAwaitingReady()
		r.ready = true
		r.port.conn.SetReadLimit(r.port.binding.limits.MessageBytes)
	}
}

func (r *reader) stopAwaitingReady() {
	if r.readyTimer != nil {
		r.readyTimer.Stop()
		r.readyTimer = nil
		r.port.server.admission.AddUnready(-1)
	}
}

// receivedAt returns when the message that the session is handling arrived, or the zero time.
func (r *reader) receivedAt() time.Time {
	if r.receiving {
		return r.now
	}
	return time.Time{}
}

// run serves the connection until it ends. Handshakes need a large stack, which an idle connection
// should not keep. So once the session is ready, it is parked or continues on a new goroutine.
func (r *reader) run() {
	growStack(0)
	err := r.port.startSession()
	for err == nil && !r.ready && r.port.login.refused == nil {
		err = r.readOne()
	}
	if err = cmp.Or(r.port.login.refused, err); err != nil {
		r.finish(err)
		return
	}
	if c, ok := r.port.conn.(transport.Parker); ok && c.EnableParking() {
		r.readAll()
		return
	}
	r.endBatch() // writing needs a large stack too
	go r.readAll()
}

// growStack enlarges the stack to what a handshake needs. Doing that in one step, while there are few
// frames to copy, is much cheaper than the several steps that would happen deep in the calls.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// readAll reads until the connection ends or is parked. In the latter case it is called again.
func (r *reader) readAll() {
	var err error
	for err == nil {
		err = r.readOne()
	}
	if c, ok := r.port.conn.(transport.Parker); ok && err == transport.ErrIdle {
		r.endBatch()
		c.Park(r.readAll)
		return
	}
	r.finish(err)
}

func (r *reader) finish(err error) {
	r.endBatch()
	r.port.close(err)
	<-r.port.ended.Done()
	r.port.server.tasks.End()
}

// readOne keeps its frame small: it decides whether an idle connection's stack has 2 KiB or 4.
func (r *reader) readOne() error {
	kind, data, err := r.port.conn.Read()
	if err != nil {
		err = r.readFailed(err)
	} else {
		err = r.receive(kind, data)
	}
	if _, ok := r.port.conn.(transport.Batcher); !ok || r.messages >= batchMessages || r.bytes >= batchBytes || r.port.flusher.Urgent() {
		r.endBatch()
	}
	return err
}

//go:noinline
func (r *reader) readFailed(err error) error {
	switch {
	case err == transport.ErrIdle:
		return err
	case errors.Is(err, transport.ErrMalformed):
		return &Refusal{Code: CodeMalformed, Err: err}
	case !errors.Is(err, transport.ErrTooLarge):
		return peerGone(err)
	case !r.ready:
		r.port.Limited("UnreadyBytes")
	case r.port.conn.Value(transport.DatagramKey) != nil:
		r.port.Limited("DatagramBytes,MessageBytes")
	default:
		r.port.Limited("MessageBytes")
	}
	return r.excess(&Refusal{Code: CodeTooLarge}, nil)
}

//go:noinline
func (r *reader) receive(kind transport.Kind, data []byte) error {
	p := r.port
	r.beginBatch()
	r.messages++
	r.bytes += int32(min(len(data), batchBytes))
	if !r.charge(data) {
		if p.ending.Load() {
			return errPeerGone
		}
		return r.excess(&Refusal{Code: CodeRateLimited}, data)
	}
	if !p.calls.enter() {
		return errPeerGone
	}
	defer p.calls.exit()
	if p.muted.Load() { // an earlier message has been abandoned, and this one must not overtake its resend
		return errPeerGone
	}
	r.receiving = true
	err := p.session.Receive(p.ctx, kind, data)
	r.receiving = false
	return err
}

// excess handles a message that exceeds a limit. An error ends the connection.
func (r *reader) excess(refusal *Refusal, data []byte) error {
	session, ok := r.port.session.(Metered)
	if !ok {
		return refusal
	}
	if !r.port.calls.enter() {
		return errPeerGone
	}
	defer r.port.calls.exit()
	return session.Excess(refusal, data)
}

func (r *reader) beginBatch() {
	if !r.inBatch {
		r.inBatch, r.now = true, time.Now()
		r.batches++
		r.port.flusher.Hold()
	}
}

// endBatch does what would be too costly to do for each message. The counters come first, so that
// they include a message when its effects can be seen.
func (r *reader) endBatch() {
	if r.inBatch {
		r.port.server.counters.messages.Add(int64(r.messages))
		r.messageTab.Settle(r.now)
		r.byteTab.Settle(r.now)
		r.inBatch, r.messages, r.bytes = false, 0, 0
		r.port.flusher.Release()
	}
}

// charge counts a message against the connection's rates and reports whether it may be processed.
// For a Throttled session it waits, and fails only if the connection ends meanwhile.
func (r *reader) charge(data []byte) bool {
	if (r.rates.Messages != nil || r.rates.Publications != nil) && !r.isFreeAnswer(data) {
		if !r.messageTab.Take(r.rates.Messages, r.now, 1) && !r.takeTokens(r.rates.Messages, 1, "MessageRate") {
			return false
		}
		t, ok := r.port.session.(Throttled)
		if ok && t.Costly(data) {
			if !r.prepaid && !r.takeTokens(r.rates.Publications, 1, "PublicationRate") {
				return false
			}
			r.prepaid = false
		}
	}
	return r.byteTab.Take(r.rates.Bytes, r.now, len(data)) || r.takeTokens(r.rates.Bytes, len(data), "ByteRate")
}

// chargePublication corrects the charge for a message, now that the recipients of its publication are
// known. A change of a retained value is never free, because it is written to the store.
func (r *reader) chargePublication(retained bool) {
	charge, bucket := r.port.publisher().Meter.Settle(), r.rates.Publications
	if !r.receiving || bucket == nil {
		return
	}
	r.prepaid = charge == fanout.ChargeNothing && !retained
	if charge == fanout.ChargeBurst {
		admit.Overdraw(bucket, r.now, int(bucket.TokensAt(r.now)))
	}
}

func (r *reader) isFreeAnswer(data []byte) bool {
	session, ok := r.port.session.(Answering)
	return ok && session.Answers(data) && r.port.queue.UseAckCredit()
}

func (r *reader) takeTokens(bucket *rate.Limiter, n int, limit string) bool {
	if bucket == nil || bucket.AllowN(r.now, n) {
		return true
	}
	if _, ok := r.port.session.(Throttled); !ok {
		r.port.Limited(limit)
		return false
	}
	r.now = time.Now()
	delay := admit.Overdraw(bucket, r.now, n)
	if delay == 0 {
		return true
	}
	r.port.Limited(limit)
	return r.pause(delay)
}

// waitFor waits until ready can be received from, within a serialized call. It returns false if the
// connection ends first.
func (r *reader) waitFor(ready <-chan struct{}) bool {
	if chans.Poll(ready) {
		return true
	}
	if r.receiving { // This call is on the reading goroutine; see pause.
		r.throttled.Store(true)
		r.endBatch()
		defer r.beginBatch()
		r.paused.Store(true)
		defer r.paused.Store(false)
	}
	select {
	case <-ready:
		return true
	case <-r.port.ctx.Done():
		return false
	}
}

// pause waits for d. It returns false if the connection ends first.
func (r *reader) pause(d time.Duration) bool {
	if r.resume == nil {
		r.throttled.Store(true)
		r.resume = time.NewTimer(d)
	} else {
		r.resume.Reset(d)
	}
	r.endBatch() // messages that have been read must not wait as well
	r.paused.Store(true)
	defer r.paused.Store(false)
	select {
	case <-r.resume.C:
		r.beginBatch()
		return true
	case <-r.port.ctx.Done():
		return false
	}
}
