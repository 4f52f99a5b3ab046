// Package budget bounds the memory that messages in transit use across connections.
//
// Readers pay for the bytes that have arrived, not for an announced size, and wait when the
// budget is spent. So that partly read messages cannot block one another, one reader at a time
// may overdraw it to finish its message. Queues never wait: what they hold makes readers wait.
//
// What the server fetches for a peer, and can therefore put off, reserves its memory in a [Pool] first.
package budget

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
)

// Exempt is the number of bytes of each incoming message and of each queue that callers do not
// charge, so that small messages pass when the budget is spent.
const Exempt = 64 << 10

// maxWait is how long a reader waits for memory.
const maxWait = time.Minute

// A Budget is an amount of memory. It is safe for concurrent use.
type Budget struct {
	limit   int64
	onWait  func()
	used    atomic.Int64
	waiters atomic.Int32

	outbound atomic.Int64 // the part of used that waits for other relays

	mu        sync.Mutex
	bySource  map[netip.Prefix]int64 // bytes that readers hold
	overdrawn *Reader                // nil if no reader is overdrawing
	freed     chans.Event            // freed fires when memory is returned.
	pools     []*Pool
}

// New returns a budget of limit bytes. onWait is called whenever a reader has to wait.
func New(limit int64, onWait func()) *Budget {
	return &Budget{limit: limit, onWait: onWait, bySource: make(map[netip.Prefix]int64)}
}

// Limit returns the size of the budget in bytes.
func (b *Budget) Limit() int64 { return b.limit }

// Used returns the number of bytes that are charged.
func (b *Budget) Used() int64 { return b.used.Load() }

// Spent reports whether less than a sixteenth of the budget is left.
func (b *Budget) Spent() bool { return b.Used() > b.limit-b.limit/16 }

// Contended reports whether the budget is spent or somebody is waiting for it.
func (b *Budget) Contended() bool { return b.Spent() || b.waiters.Load() > 0 }

// Add charges n queued bytes, or returns them if n is negative. It does not wait.
func (b *Budget) Add(n int) {
	if b.used.Add(int64(n)) <= b.linkLimit() && n < 0 && b.waiters.Load() > 0 {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.wake()
	}
}

// AddOutbound is like Add, for a message that is kept until another relay has read it.
func (b *Budget) AddOutbound(n int) {
	b.outbound.Add(int64(n))
	b.Add(n)
}

// linkLimit is the charge up to which a link to another relay may overdraw. It leaves out outbound
// messages and their queued copies; otherwise two relays could each wait for the other to read.
func (b *Budget) linkLimit() int64 { return b.limit + 2*b.outbound.Load() }

// wake serves the pools, and makes all waiting readers try again. The caller holds mu.
func (b *Budget) wake() {
	for _, p := range b.pools {
		p.grantWaiting()
	}
	b.freed.Fire()
}

// A Reader accounts for the message that one connection is reading. Only one goroutine at a time
// may call Grow and Release.
type Reader struct {
	budget  *Budget
	source  netip.Prefix
	held    atomic.Int64
	waiting atomic.Bool
	waited  atomic.Bool
	isLink  atomic.Bool
}

// Reader returns an account for a connection. Those of one source share half of the budget.
func (b *Budget) Reader(source netip.Prefix) *Reader { return &Reader{budget: b, source: source} }

// Contended is [Budget.Contended].
func (r *Reader) Contended() bool { return r.budget.Contended() }

// MarkLink declares that the connection leads to another relay.
func (r *Reader) MarkLink() { r.isLink.Store(true) }

// Held returns the number of bytes charged to r.
func (r *Reader) Held() int64 { return r.held.Load() }

// Overdrawn reports whether r is the one reader that may exceed the budget.
func (r *Reader) Overdrawn() bool {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.budget.overdrawn == r
}

// Waited reports whether r has been waiting for memory at any time since the previous call.
func (r *Reader) Waited() bool { return r.waited.Swap(false) || r.waiting.Load() }

// Grow raises the charge to total bytes, waiting for memory if necessary. It returns false if
// that takes more than a minute or cancel is closed.
func (r *Reader) Grow(total int64, cancel <-chan struct{}) bool {
	n := total - r.Held()
	if n <= 0 || r.try(n) == nil {
		return true
	}
	r.budget.onWait()
	r.budget.waiters.Add(1)
	r.waiting.Store(true)
	defer func() {
		r.waited.Store(true)
		r.waiting.Store(false)
		r.budget.waiters.Add(-1)
	}()
	timeout := time.After(maxWait)
	for retry := r.try(n); retry != nil; retry = r.try(n) {
		select {
		case <-retry:
		case <-timeout:
			return false
		case <-cancel:
			return false
		}
	}
	return true
}

// try charges n bytes and returns nil, or returns a channel that is closed when it may succeed.
func (r *Reader) try(n int64) (retry <-chan struct{}) {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	switch used := b.Used(); {
	case b.overdrawn == r, used+n <= b.limit && b.bySource[r.source]+n <= b.limit/2:
	case b.overdrawn == nil && (used <= b.limit || r.isLink.Load() && used <= b.linkLimit()):
		b.overdrawn = r
	default:
		return b.freed.Next()
	}
	b.used.Add(n)
	b.bySource[r.source] += n
	r.held.Add(n)
	return nil
}

// Release returns all that is charged to r.
func (r *Reader) Release() {
	if r.Held() == 0 {
		return
	}
	b, n := r.budget, r.held.Swap(0)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used.Add(-n)
	if b.bySource[r.source] -= n; b.bySource[r.source] == 0 {
		delete(b.bySource, r.source)
	}
	if b.overdrawn == r {
		b.overdrawn = nil
	}
	b.wake()
}
