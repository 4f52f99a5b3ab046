package probe

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/transport"
)

// window is the number of messages in flight per pair. It keeps a relay busy without making queueing
// dominate the latency.
const window = 64

// sealedHead is the size of what precedes the content of a SEALED frame: the recipient, suite, key ID
// and encapsulated key (spec native.md, "Sealing"). The content is not really sealed, since that would
// measure the clients, and a relay cannot tell.
const sealedHead = 32 + 1 + 8 + 32

// MinSize is the size of the authentication tag; a relay rejects a shorter message as malformed. It is
// enough for the timestamp.
const MinSize = 16

func (b *BenchOptions) frameSize() int { return frame.BrepHeaderSize + sealedHead + b.Size }

// A pair is a sender and its recipient.
type pair struct {
	from, to *brepclient.Client
	payload  []byte
	slots    chan struct{} // holds a token for each message in flight
	took     histogram     // owned by the recipient until it is done
	begin    time.Time
}

// counts are shared by all pairs.
type counts struct{ sent, received atomic.Uint64 }

// measure runs the load and prints the result. A rate of zero means unpaced.
func (b *BenchOptions) measure(ctx context.Context, perSecond float64) error {
	dial, err := b.Dialer()
	if err != nil {
		return err
	}
	pairs, err := b.connectAll(ctx, dial)
	closeAll := func() {
		for _, p := range pairs {
			p.close()
		}
	}
	defer closeAll()
	if err != nil {
		return err
	}
	sending, stop := context.WithTimeout(ctx, b.Duration)
	defer stop()
	var (
		n                 counts
		senders, drainers sync.WaitGroup
		begin             = time.Now()
	)
	for _, p := range pairs {
		p.begin = begin
		senders.Go(func() { p.send(sending, perSecond, b.Count, &n) })
		drainers.Go(func() { p.receive(&n) })
	}
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		senders.Wait()
		for _, p := range pairs {
			p.settle(ctx)
		}
	}()
	b.watch(finished, begin, &n)
	elapsed := time.Since(begin)
	closeAll()
	drainers.Wait()
	if ctx.Err() != nil {
		return console.ErrInterrupted
	}
	var all histogram
	for _, p := range pairs {
		all.merge(&p.took)
	}
	return b.result(elapsed, perSecond, &n, &all)
}

func (b *BenchOptions) result(elapsed time.Duration, perSecond float64, n *counts, all *histogram) error {
	ms := func(q float64) float64 { return float64(all.quantile(q)) / 1e6 }
	received := n.received.Load()
	err := b.print(&BenchResult{
		Relay: b.Address, Pairs: b.Pairs, Size: b.Size, Rate: perSecond,
		Seconds: elapsed.Seconds(), Sent: n.sent.Load(), Received: received,
		PerSecond: float64(received) / elapsed.Seconds(),
		Megabytes: float64(received) * float64(b.Size) / elapsed.Seconds() / 1e6,
		P50:       ms(0.5), P90: ms(0.9), P99: ms(0.99), P999: ms(0.999), Max: float64(all.max) / 1e6,
	})
	if lost := n.sent.Load() - received; err == nil && lost > 0 {
		err = fmt.Errorf("%d messages did not arrive: see the relay's log and limits", lost)
	}
	return err
}

// connectAll connects the pairs. After an error it returns those that were connected.
func (b *BenchOptions) connectAll(ctx context.Context, dial transport.Dialer) (pairs []*pair, err error) {
	for range b.Pairs {
		p, err := b.connect(ctx, dial)
		switch {
		case err != nil && ctx.Err() != nil:
			return pairs, console.ErrInterrupted
		case err != nil:
			return pairs, cmp.Or(b.ExplainTemporaryRefusal(err), fmt.Errorf("pair %d of %d: %w", len(pairs)+1, b.Pairs, err))
		}
		pairs = append(pairs, p)
	}
	return pairs, nil
}

func (b *BenchOptions) connect(ctx context.Context, dial transport.Dialer) (*pair, error) {
	to, address, err := b.client(ctx, dial)
	if err != nil {
		return nil, err
	}
	from, _, err := b.client(ctx, dial)
	if err != nil {
		_ = to.Close()
		return nil, err
	}
	p := &pair{from: from, to: to, payload: make([]byte, sealedHead+b.Size), slots: make(chan struct{}, window)}
	copy(p.payload, address[:])
	return p, nil
}

// client logs in with a new identity.
func (b *BenchOptions) client(ctx context.Context, dial transport.Dialer) (*brepclient.Client, crypto.PublicKey, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	conn, err := dial(ctx)
	if err != nil {
		return nil, crypto.PublicKey{}, err
	}
	c, err := brepclient.Connect(ctx, conn, &brepclient.ClientOptions{Identity: id, Expect: b.RelayKey, Token: b.Token})
	return c, id.Public(), err
}

func (p *pair) close() {
	_ = p.from.Close()
	_ = p.to.Close()
}

// send sends until ctx ends or, unless count is zero, that many are sent. It also stops after an
// error.
func (p *pair) send(ctx context.Context, perSecond float64, count int, n *counts) {
	pace := rate.NewLimiter(rate.Inf, 1)
	if perSecond > 0 {
		pace.SetLimit(rate.Limit(perSecond))
	}
	// A frame without an ID is not acknowledged, so only the path through the relay is measured.
	f := &frame.Brep{Type: frame.TypeSealed, Payload: p.payload}
	for i := 0; count == 0 || i < count; i++ {
		if pace.Wait(ctx) != nil {
			return
		}
		due := time.Since(p.begin) // waiting for a slot counts as latency
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		binary.BigEndian.PutUint64(p.payload[sealedHead:], uint64(due))
		if p.from.Send(ctx, f) != nil {
			<-p.slots
			return
		}
		n.sent.Add(1)
	}
}

// receive records the latency of each message, until the connection ends.
func (p *pair) receive(n *counts) {
	for {
		f, err := p.to.Receive()
		if err != nil {
			return
		}
		if f.Type != frame.TypeSealed || len(f.Payload) != len(p.payload) {
			continue
		}
		due := time.Duration(binary.BigEndian.Uint64(f.Payload[sealedHead:]))
		p.took.add(time.Since(p.begin) - due)
		n.received.Add(1)
		chans.Poll(p.slots) // This frees a slot, if one is taken.
	}
}

// settle waits until the messages in flight have arrived, or none has for a second.
func (p *pair) settle(ctx context.Context) {
	const quiet = time.Second
	late := time.NewTimer(quiet)
	defer late.Stop()
	for range cap(p.slots) {
		select {
		case p.slots <- struct{}{}: // once it has all slots, nothing is in flight
			late.Reset(quiet)
		case <-late.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// watch returns when finished is closed. Meanwhile it shows the progress on a terminal.
func (b *BenchOptions) watch(finished <-chan struct{}, begin time.Time, n *counts) {
	const often = 500 * time.Millisecond
	look := time.NewTicker(often)
	defer look.Stop()
	for {
		select {
		case <-finished:
			b.Console.ClearStatus()
			return
		case <-look.C:
			b.Console.SetStatus(fmt.Sprintf("%v: %d messages", time.Since(begin).Round(often), n.received.Load()))
		}
	}
}
