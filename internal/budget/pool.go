package budget

import (
	"container/list"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
)

// The errors of [Pool.TryHold].
var (
	ErrPoolFull   = errors.New("budget: the pool is full")
	ErrSourceFull = errors.New("budget: the source has used up its share of the pool")
)

// PoolOptions configure a Pool.
type PoolOptions struct {
	Limit int64

	// LimitSources lets a source that holds something grow only while it has no more than is free.
	// One source then gets half of the pool, a second one a quarter, and so on.
	LimitSources bool

	OnWait func() // called whenever Hold has to wait; may be nil
}

// A Pool is a part of a Budget for memory that is reserved before it is allocated. An empty pool grants
// any request, so that it makes progress whatever else has spent the budget. Sources that wait take
// turns. It is safe for concurrent use.
//
// A request may have a key, which must be comparable and stand for the same bytes, of the same size, in
// all requests. Those bytes count once for the pool, and once for each source that holds them.
type Pool struct {
	budget  *Budget // its mutex guards the pool, with its accounts and blocks
	options PoolOptions

	used     int64
	accounts map[netip.Prefix]*account
	blocks   map[any]*block
	turns    list.List // of the *account that have requests
	full     bool      // the request whose turn it is waits for room in the pool
}

// An account is what one source holds and waits for.
type account struct {
	pool     *Pool
	source   netip.Prefix
	held     int64
	requests []*request    // oldest first
	turn     *list.Element // nil without requests
}

// A block is memory that is held under a key.
type block struct {
	key     any
	holders map[*account]int
	fill    sync.Once
	data    []byte
}

type request struct {
	key     any
	size    int64
	hold    Hold
	granted chan struct{}
}

// NewPool returns a pool that takes its memory from b.
func (b *Budget) NewPool(o PoolOptions) *Pool {
	p := &Pool{budget: b, options: o, accounts: make(map[netip.Prefix]*account), blocks: make(map[any]*block)}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pools = append(b.pools, p)
	return p
}

// TryHold reserves size bytes, unless it would have to wait or to overtake those who do. key may be nil.
func (p *Pool) TryHold(source netip.Prefix, key any, size int) (Hold, error) {
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	a := p.account(source)
	err := p.check(a, key, int64(size))
	switch {
	case err != nil && p.used > p.options.Limit-p.options.Limit/16:
		err = ErrPoolFull // all shares are tiny by now, so the source is not the cause
	case err != nil:
	case p.full:
		err = ErrPoolFull
	case len(a.requests) > 0:
		err = ErrSourceFull
	default:
		return p.take(a, key, int64(size)), nil
	}
	p.tidy(a)
	return Hold{}, err
}

// Hold is like TryHold, but waits for its turn. It fails only if ctx is done.
func (p *Pool) Hold(ctx context.Context, source netip.Prefix, key any, size int) (Hold, error) {
	if h, err := p.TryHold(source, key, size); err == nil {
		return h, nil
	}
	if p.options.OnWait != nil {
		p.options.OnWait()
	}
	p.budget.waiters.Add(1)
	defer p.budget.waiters.Add(-1)
	r := &request{key: key, size: int64(size), granted: make(chan struct{})}
	a := p.enqueue(source, r)
	select {
	case <-r.granted:
		return r.hold, nil
	case <-ctx.Done():
		p.withdraw(a, r)
		r.hold.Release() // it may have been granted meanwhile
		return Hold{}, ctx.Err()
	}
}

// Wanted reports whether a request is waiting that the memory of a source stands in the way of.
func (p *Pool) Wanted(source netip.Prefix) bool {
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	a := p.accounts[source]
	return a != nil && (p.full || len(a.requests) > 0)
}

func (p *Pool) enqueue(source netip.Prefix, r *request) *account {
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	a := p.account(source)
	if a.requests = append(a.requests, r); a.turn == nil {
		a.turn = p.turns.PushBack(a)
	}
	p.grantWaiting()
	return a
}

func (p *Pool) withdraw(a *account, r *request) {
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	if i := slices.Index(a.requests, r); i >= 0 {
		a.requests = slices.Delete(a.requests, i, i+1)
		p.tidy(a)
		p.grantWaiting()
	}
}

// The callers of the remaining methods of Pool hold the mutex.

func (p *Pool) account(source netip.Prefix) *account {
	a := p.accounts[source]
	if a == nil {
		a = &account{pool: p, source: source}
		p.accounts[source] = a
	}
	return a
}

// tidy removes an account from the turns if it has no requests, and from the pool if it is unused.
func (p *Pool) tidy(a *account) {
	if len(a.requests) > 0 {
		return
	}
	if a.turn != nil {
		p.turns.Remove(a.turn)
		a.requests, a.turn = nil, nil
	}
	if a.held == 0 {
		delete(p.accounts, a.source)
	}
}

// check returns the limit that a request would exceed, if any.
func (p *Pool) check(a *account, key any, size int64) error {
	free, b := p.options.Limit-p.used, p.blocks[key]
	if b != nil {
		if b.holders[a] > 0 {
			return nil
		}
		free += size
	}
	switch {
	case p.options.LimitSources && a.held > 0 && a.held+size > free:
		return ErrSourceFull
	case b == nil && p.used > 0 && (size > free || p.budget.Used()+size > p.budget.limit):
		return ErrPoolFull
	}
	return nil
}

func (p *Pool) take(a *account, key any, size int64) Hold {
	b := p.blocks[key]
	if b == nil {
		p.used += size
		p.budget.used.Add(size)
		if key != nil {
			b = &block{key: key, holders: make(map[*account]int)}
			p.blocks[key] = b
		}
	}
	if b == nil || b.holders[a] == 0 {
		a.held += size
	}
	if b != nil {
		b.holders[a]++
	}
	return Hold{a, b, size}
}

// grantWaiting grants the oldest request of each source in turn. It stops at one that the pool has no room
// for, or smaller ones could keep that waiting forever.
func (p *Pool) grantWaiting() {
	p.full = false
	for turn := p.turns.Front(); turn != nil && !p.full; {
		a := turn.Value.(*account)
		r := a.requests[0]
		if err := p.check(a, r.key, r.size); err != nil {
			p.full, turn = err == ErrPoolFull, turn.Next()
			continue
		}
		a.requests[0], a.requests = nil, a.requests[1:]
		p.grant(a, r)
		p.turns.MoveToBack(turn)
		if p.tidy(a); r.key != nil {
			p.grantShared(r.key)
		}
		turn = p.turns.Front()
	}
}

// grantShared grants the requests for a key that has just been granted, since they need no more memory.
func (p *Pool) grantShared(key any) {
	for turn := p.turns.Front(); turn != nil; {
		a := turn.Value.(*account)
		turn = turn.Next()
		a.requests = slices.DeleteFunc(a.requests, func(r *request) bool {
			ok := r.key == key && p.check(a, key, r.size) == nil
			if ok {
				p.grant(a, r)
			}
			return ok
		})
		p.tidy(a)
	}
}

func (p *Pool) grant(a *account, r *request) {
	r.hold = p.take(a, r.key, r.size)
	close(r.granted)
}

// A Hold is memory that has been reserved in a Pool. The zero value holds nothing. It is not safe for
// concurrent use, and only one copy of it may be released.
type Hold struct {
	account *account
	block   *block // nil without a key
	size    int64
}

// Size returns the number of bytes that h holds.
func (h *Hold) Size() int { return int(h.size) }

// Bytes returns the bytes that the holders of h's key share. The first of them to ask calls build.
func (h *Hold) Bytes(build func() []byte) []byte {
	b := h.block
	if b == nil {
		return build()
	}
	b.fill.Do(func() { b.data = build() })
	return b.data
}

// Release returns the memory, and sets h to the zero value.
func (h *Hold) Release() {
	a, b, size := h.account, h.block, h.size
	if a == nil {
		return
	}
	*h = Hold{}
	p := a.pool
	p.budget.mu.Lock()
	defer p.budget.mu.Unlock()
	if b != nil {
		if b.holders[a]--; b.holders[a] > 0 {
			return
		}
		if delete(b.holders, a); len(b.holders) == 0 {
			delete(p.blocks, b.key)
		}
	}
	if a.held -= size; b == nil || len(b.holders) == 0 {
		p.used -= size
		p.budget.used.Add(-size)
	}
	p.tidy(a)
	p.budget.wake()
}
